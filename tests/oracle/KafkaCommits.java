import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Kafka's load in the transaction benchmark. One JVM runs all rounds, so that the client is as warm as the brokers.
 *
 * Each line of the input is a round: broker, retry.backoff.ms, clients, seconds. A broker's first round has the most
 * clients. The answer is a line with the number of the commits, and their median latency in seconds.
 */
public class KafkaCommits {
    static final int PARTITIONS = 2;
    static final byte[] VALUE = new byte[1024];
    static final TopicPartition INPUT = new TopicPartition("input", 0);

    record Client(KafkaProducer<byte[], byte[]> producer, ConsumerGroupMetadata group) {
        /** Returns the latency of each transaction in nanoseconds. */
        List<Long> commitUntil(long end) {
            var latencies = new ArrayList<Long>();
            for (long begun = System.nanoTime(); begun < end; begun = System.nanoTime()) {
                producer.beginTransaction();
                for (int partition = 0; partition < PARTITIONS; partition++) {
                    producer.send(new ProducerRecord<>("output", partition, null, VALUE));
                }
                producer.sendOffsetsToTransaction(Map.of(INPUT, new OffsetAndMetadata(latencies.size())), group);
                producer.commitTransaction();
                latencies.add(System.nanoTime() - begun);
            }
            return latencies;
        }
    }

    public static void main(String[] arguments) throws Exception {
        var clientsByBroker = new HashMap<String, List<Client>>();
        var threads = Executors.newCachedThreadPool();
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            String broker = input.next();
            int backoffMs = input.nextInt();
            int count = input.nextInt();
            if (!clientsByBroker.containsKey(broker)) clientsByBroker.put(broker, connect(broker, backoffMs, count));

            long end = System.nanoTime() + input.nextLong() * 1_000_000_000L;
            var tasks = new ArrayList<Callable<List<Long>>>();
            clientsByBroker.get(broker).subList(0, count).forEach(client -> tasks.add(() -> client.commitUntil(end)));

            var latencies = new ArrayList<Long>();
            for (var result : threads.invokeAll(tasks)) latencies.addAll(result.get());
            latencies.sort(null);
            System.out.println(latencies.size() + " " + latencies.get(latencies.size() / 2) / 1e9);
        }
        threads.shutdown();
    }

    /** Creates the topics, and producers whose groups have no members. */
    @SuppressWarnings("removal")
    static List<Client> connect(String broker, int backoffMs, int count) throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", broker))) {
            for (String topic : List.of("input", "output")) {
                admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, (short) 1))).all().get();
            }
        }

        var clients = new ArrayList<Client>();
        for (int number = 0; number < count; number++) {
            String name = "client-" + number;
            Map<String, Object> config = Map.of(
                "bootstrap.servers", broker, "transactional.id", name, "linger.ms", 0, "retry.backoff.ms", backoffMs);
            var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
            producer.initTransactions();
            clients.add(new Client(producer, new ConsumerGroupMetadata(name)));
        }
        return clients;
    }
}
