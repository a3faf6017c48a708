import java.time.Instant;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.tools.*;

/** Runs one of Kafka's tools for each line of its input, so that all runs share a warm JVM. */
public class KafkaTools {
    public static void main(String[] unused) throws Exception {
        var lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            var words = lines.nextLine().split("\t");
            run(words[0], Arrays.copyOfRange(words, 1, words.length));
            System.out.println("\ndone");
        }
    }

    static void run(String name, String[] arguments) throws Exception {
        switch (name) {
            case "ProducerPerformance" -> ProducerPerformance.main(arguments);
            case "ConsumerPerformance" -> ConsumerPerformance.main(arguments);
            case "ShareConsumerPerformance" -> ShareConsumerPerformance.main(arguments);
            case "share-from-start" -> {
                var group = new ConfigResource(ConfigResource.Type.GROUP, arguments[1]);
                var set = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
                try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", arguments[0]))) {
                    admin.incrementalAlterConfigs(Map.of(group, List.of(set))).all().get();
                }
            }
            case "EndToEndLatency" -> {
                // Its main method would end the process.
                var execute = EndToEndLatency.class.getDeclaredMethod("execute", String[].class);
                execute.setAccessible(true);
                execute.invoke(null, (Object) arguments);
            }
            default -> {
                var topic = new NewTopic(arguments[1], Integer.parseInt(arguments[2]), Short.parseShort(arguments[3]));
                try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", arguments[0]))) {
                    if (name.equals("create")) create(admin, topic);
                    else admin.deleteTopics(List.of(topic.name())).all().get();
                }
            }
        }
    }

    /** Waits for the brokers, creates the topic, and waits until each partition answers. */
    static void create(Admin admin, NewTopic topic) throws Exception {
        var ends = new HashMap<TopicPartition, OffsetSpec>();
        for (int partition = 0; partition < topic.numPartitions(); partition++) {
            ends.put(new TopicPartition(topic.name(), partition), OffsetSpec.latest());
        }

        repeat(() -> admin.createTopics(List.of(topic)).all().get());
        repeat(() -> admin.listOffsets(ends).all().get());
    }

    static void repeat(Callable<?> call) throws Exception {
        var deadline = Instant.now().plusSeconds(180);
        while (true) {
            try {
                call.call();
                return;
            } catch (ExecutionException error) {
                // An attempt that has timed out may have created the topic.
                if (error.getCause() instanceof TopicExistsException) return;
                if (Instant.now().isAfter(deadline)) throw error;
                Thread.sleep(200);
            }
        }
    }
}
