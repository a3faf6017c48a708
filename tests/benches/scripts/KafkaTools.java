import java.time.Duration;
import java.time.Instant;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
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
                var entry = new ConfigEntry("share.auto.offset.reset", "earliest");
                var set = new AlterConfigOp(entry, AlterConfigOp.OpType.SET);
                try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", arguments[0]))) {
                    admin.incrementalAlterConfigs(Map.of(group, List.of(set))).all().get();
                }
            }
            case "count" -> System.out.println(count(arguments[0], arguments[1], Integer.parseInt(arguments[2])));
            case "sample" -> sample(arguments[0], arguments[1], Integer.parseInt(arguments[2]));
            case "in-sync" -> requireInSync(arguments[0], arguments[1], Integer.parseInt(arguments[2]));
            case "flush-interval" -> setFlushInterval(arguments[0], arguments[1]);
            case "fixed-rate" -> {
                var numbers = Arrays.stream(arguments).skip(2).mapToInt(Integer::parseInt).toArray();
                fixedRate(arguments[0], arguments[1], numbers[0], numbers[1], numbers[2]);
            }
            default -> {
                var topic = new NewTopic(arguments[1], Integer.parseInt(arguments[2]), Short.parseShort(arguments[3]));
                var configs = new HashMap<String, String>();
                for (var pair : Arrays.copyOfRange(arguments, 4, arguments.length)) {
                    configs.put(pair.split("=")[0], pair.split("=")[1]);
                }
                topic.configs(configs);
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

    /** Waits until each partition answers, and returns the sum of their end offsets. */
    static long count(String address, String topic, int partitions) throws Exception {
        var offsets = new HashMap<TopicPartition, ListOffsetsResult.ListOffsetsResultInfo>();
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
            for (int first = 0; first < partitions; first += 1000) {
                var ends = new HashMap<TopicPartition, OffsetSpec>();
                for (int partition = first; partition < Math.min(first + 1000, partitions); partition++) {
                    ends.put(new TopicPartition(topic, partition), OffsetSpec.latest());
                }
                repeat(() -> {
                    offsets.putAll(admin.listOffsets(ends).all().get());
                    return null;
                });
            }
        }
        return offsets.values().stream().mapToLong(end -> end.offset()).sum();
    }

    /** Writes a record to every 100th partition of an empty topic, and fails unless it reads all of them back. */
    static void sample(String address, String topic, int partitions) throws Exception {
        Map<String, Object> configs = Map.of("bootstrap.servers", address);
        var missing = new HashMap<TopicPartition, String>();
        try (var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer())) {
            for (int partition = 0; partition < partitions; partition += 100) {
                var value = topic + "/" + partition;
                producer.send(new ProducerRecord<String, String>(topic, partition, null, value)).get();
                missing.put(new TopicPartition(topic, partition), value);
            }
        }

        try (var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.copyOf(missing.keySet()));
            for (var partition : missing.keySet()) consumer.seek(partition, 0L);
            var deadline = Instant.now().plusSeconds(60);
            while (!missing.isEmpty()) {
                if (Instant.now().isAfter(deadline)) throw new IllegalStateException("not read: " + missing.keySet());
                for (var found : consumer.poll(Duration.ofMillis(100))) {
                    missing.remove(new TopicPartition(topic, found.partition()), found.value());
                }
            }
        }
    }

    /** Fails unless each partition has this many in-sync replicas within a few seconds. */
    static void requireInSync(String address, String topic, int replicas) throws Exception {
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
            await("replicas of " + topic + " are out of sync", () -> {
                var partitions = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
                return partitions.stream().allMatch(partition -> partition.isr().size() == replicas);
            });
        }
    }

    /** Sets the default `flush.messages` of a single broker, and waits until the broker reports it. */
    static void setFlushInterval(String address, String messages) throws Exception {
        var name = "log.flush.interval.messages";
        var set = new AlterConfigOp(new ConfigEntry(name, messages), AlterConfigOp.OpType.SET);
        var broker = new ConfigResource(ConfigResource.Type.BROKER, "1");
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
            admin.incrementalAlterConfigs(Map.of(broker, List.of(set))).all().get();
            await(name + " has not changed", () -> {
                var configs = admin.describeConfigs(List.of(broker)).all().get().get(broker);
                return messages.equals(configs.get(name).value());
            });
        }
    }

    /**
     * Writes records of 1 KiB at `rate` per second, or without a limit if it is 0. The first second opens the
     * connections and fills the buffer, and is not measured. Prints the number of all records and of the measured ones,
     * and p50 and p99 in ms. A latency counts from the time at which its record was due.
     */
    static void fixedRate(String address, String topic, int partitions, long rate, long seconds) throws Exception {
        final long second = 1_000_000_000;
        Map<String, Object> configs = Map.of("bootstrap.servers", address, "linger.ms", 0, "batch.size", 128 << 10);
        var value = new byte[1024];
        new Random(1).nextBytes(value);
        var unmeasured = new Latencies();
        var measured = new Latencies();
        try (var producer = new KafkaProducer<>(configs, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.send(new ProducerRecord<>(topic, value)).get();

            long begun = System.nanoTime();
            for (long sent = 0; ; sent++) {
                long due = rate == 0 ? System.nanoTime() : begun + sent * second / rate;
                if (due - begun >= (1 + seconds) * second) break;
                while (System.nanoTime() < due) LockSupport.parkNanos(due - System.nanoTime());

                var latencies = due - begun < second ? unmeasured : measured;
                var record = new ProducerRecord<byte[], byte[]>(topic, (int) (sent % partitions), null, value);
                producer.send(record, (written, error) -> latencies.add(System.nanoTime() - due, error));
            }
        }

        if (measured.records == 0) throw new IllegalStateException("no record was measured");
        long all = unmeasured.records + measured.records;
        System.out.println(all + " " + measured.records + " " + measured.millis(0.5) + " " + measured.millis(0.99));
    }

    /** A histogram whose buckets grow by 2 %. Only the producer's thread adds to it. */
    static class Latencies {
        static final double GROWTH = Math.log(1.02);
        final long[] buckets = new long[1500];
        long records;

        void add(long nanos, Exception error) {
            if (error != null) {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
            buckets[(int) (Math.log(Math.max(1, nanos)) / GROWTH)]++;
            records++;
        }

        double millis(double quantile) {
            int bucket = 0;
            for (long seen = buckets[0]; seen < quantile * records; seen += buckets[bucket]) bucket++;
            return Math.exp((bucket + 0.5) * GROWTH) / 1e6;
        }
    }

    static void await(String failure, Callable<Boolean> condition) throws Exception {
        var deadline = Instant.now().plusSeconds(10);
        while (!condition.call()) {
            if (Instant.now().isAfter(deadline)) throw new IllegalStateException(failure);
            Thread.sleep(50);
        }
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
