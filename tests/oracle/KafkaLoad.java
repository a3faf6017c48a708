import static java.util.stream.Collectors.toMap;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Kafka's load in the write suite. One JVM runs all rounds, so that the client is as warm as the broker.
 *
 * Arguments: broker, topic, partitions, replicas, bytes of a record, records of a batch, and any topic configs as NAME=VALUE.
 * Each line of the input is the length of a round in seconds. The answer is a line with the acknowledged records and the seconds taken.
 */
public class KafkaLoad {
    static final int PRODUCERS = 2;
    static final int BATCH_HEADER_BYTES = 61;
    static final int RECORD_HEADER_BYTES = 10;

    public static void main(String[] arguments) throws Exception {
        String broker = arguments[0];
        String topic = arguments[1];
        try (var admin = Admin.create(Map.of("bootstrap.servers", broker))) {
            short replicas = Short.parseShort(arguments[3]);
            for (int tries = 0; tries < 600 && admin.describeCluster().nodes().get().size() < replicas; tries++) Thread.sleep(100);
            int partitions = Integer.parseInt(arguments[2]);
            Map<String, String> configs =
                Arrays.stream(arguments).skip(6).collect(toMap(it -> it.split("=")[0], it -> it.split("=")[1]));
            admin.createTopics(List.of(new NewTopic(topic, partitions, replicas).configs(configs))).all().get();
            awaitLeaders(admin, topic, partitions);
        }

        byte[] value = new byte[Integer.parseInt(arguments[4])];
        new Random(1).nextBytes(value);
        int batchBytes = BATCH_HEADER_BYTES + Integer.parseInt(arguments[5]) * (RECORD_HEADER_BYTES + value.length);
        Map<String, Object> config = Map.of("bootstrap.servers", broker, "acks", "all", "linger.ms", 5, "batch.size", batchBytes);
        var producers = IntStream.range(0, PRODUCERS)
            .mapToObj(number -> new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer()))
            .toList();

        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            long begun = System.nanoTime();
            long end = begun + Long.parseLong(line) * 1_000_000_000L;
            var acknowledged = new AtomicLong();
            var record = new ProducerRecord<byte[], byte[]>(topic, value);
            var threads = producers.stream().map(producer -> new Thread(() -> sendUntil(end, producer, record, acknowledged))).toList();
            threads.forEach(Thread::start);
            for (Thread thread : threads) thread.join();
            System.out.println(acknowledged.get() + " " + (System.nanoTime() - begun) / 1e9);
        }

        producers.forEach(KafkaProducer::close);
        try (var admin = Admin.create(Map.of("bootstrap.servers", broker))) {
            admin.deleteTopics(List.of(topic)).all().get();
        }
    }

    /** Returns when each partition answers. The brokers open the logs after the topic is created. */
    static void awaitLeaders(Admin admin, String topic, int partitions) throws Exception {
        var ends = IntStream.range(0, partitions).boxed().collect(toMap(it -> new TopicPartition(topic, it), it -> OffsetSpec.latest()));
        for (int tries = 1; ; tries++) {
            try {
                admin.listOffsets(ends).all().get();
                return;
            } catch (ExecutionException error) {
                if (tries == 20) throw error;
                Thread.sleep(500);
            }
        }
    }

    static void sendUntil(long end, KafkaProducer<byte[], byte[]> producer, ProducerRecord<byte[], byte[]> record, AtomicLong acknowledged) {
        while (System.nanoTime() < end) {
            for (int number = 0; number < 100; number++) {
                producer.send(record, (metadata, error) -> {
                    if (error != null) {
                        error.printStackTrace();
                        Runtime.getRuntime().halt(1);
                    }
                    acknowledged.incrementAndGet();
                });
            }
        }
        producer.flush();
    }
}
