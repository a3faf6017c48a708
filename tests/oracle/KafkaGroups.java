import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;

import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.*;

/**
 * Measures joining and rebalancing on a Kafka broker, as tests/benches/src/groups.rs does on a node. The consumers have
 * group.protocol=consumer and otherwise the defaults. Creating a consumer is not part of a time.
 */
public class KafkaGroups {
    static final int PARTITIONS = 100;
    static final String TOPIC = "bench-" + UUID.randomUUID();
    static final AtomicIntegerArray shares = new AtomicIntegerArray(PARTITIONS);
    static String server;

    public static void main(String[] arguments) throws Exception {
        server = arguments[0];
        Map<String, Object> config = Map.of("bootstrap.servers", server);
        try (var admin = Admin.create(config); var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            admin.createTopics(List.of(new NewTopic(TOPIC, PARTITIONS, (short) 1))).all().get();
            for (int partition = 0; partition < PARTITIONS; partition++) producer.send(new ProducerRecord<>(TOPIC, partition, null, "record")).get();
        }
        // The JVMs are warm when two rounds in a row agree within 10 %.
        long previous = 0;
        long last = median(join());
        for (int round = 1; Math.abs(last - previous) > Math.max(last, previous) / 10; round++) {
            if (round == 20) throw new IllegalStateException("no two rounds in a row agree");
            previous = last;
            last = median(join());
        }
        report("join to first record, nobody else joining", join());
        rebalance();
        System.exit(0);
    }

    static List<Long> join() {
        var times = new ArrayList<Long>();
        for (int number = 0; number < 30; number++) {
            try (var consumer = consumer("join-" + UUID.randomUUID())) {
                long begun = System.nanoTime();
                consumer.subscribe(List.of(TOPIC));
                while (consumer.poll(Duration.ofMillis(5)).isEmpty()) {}
                times.add(System.nanoTime() - begun);
            }
        }
        return times;
    }

    static void rebalance() throws Exception {
        BooleanSupplier isEven = () -> IntStream.range(0, PARTITIONS).allMatch(number -> shares.get(number) == 1);
        var members = IntStream.range(0, PARTITIONS).mapToObj(number -> consumer("rebalance")).toList();
        long begun = System.nanoTime();
        for (int number = 0; number < PARTITIONS; number++) start(members.get(number), number);
        await(isEven);
        report("100 members join at once, until each has a partition", List.of(System.nanoTime() - begun));
        var times = new ArrayList<Long>();
        var last = members.get(0);
        for (int round = 0; round < 3; round++) {
            last.wakeup();
            await(() -> IntStream.range(0, PARTITIONS).anyMatch(number -> shares.get(number) == 2));
            last = consumer("rebalance");
            begun = System.nanoTime();
            start(last, 0);
            await(isEven);
            times.add(System.nanoTime() - begun);
        }
        report("the 100th member joins, until it has a partition", times);
    }

    static KafkaConsumer<String, String> consumer(String group) {
        Map<String, Object> config = Map.of("bootstrap.servers", server, "group.id", TOPIC + group, "group.protocol", "consumer", "auto.offset.reset", "earliest");
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    static void start(KafkaConsumer<String, String> consumer, int number) {
        new Thread(() -> {
            consumer.subscribe(List.of(TOPIC), new ConsumerRebalanceListener() {
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) { shares.addAndGet(number, partitions.size()); }
                public void onPartitionsRevoked(Collection<TopicPartition> partitions) { shares.addAndGet(number, -partitions.size()); }
            });
            try {
                while (true) consumer.poll(Duration.ofMillis(100));
            } catch (WakeupException stopped) {
                consumer.close();
            }
        }).start();
    }

    static void await(BooleanSupplier condition) throws InterruptedException {
        for (int millis = 0; !condition.getAsBoolean(); millis++) {
            if (millis > 120_000) System.exit(1);
            Thread.sleep(1);
        }
    }

    static long median(List<Long> nanos) {
        return nanos.stream().sorted().toList().get(nanos.size() / 2);
    }

    static void report(String what, List<Long> nanos) {
        System.out.printf("Kafka: %s: p50 %.1f ms, least %.1f ms (%d times)%n", what, median(nanos) / 1e6, Collections.min(nanos) / 1e6, nanos.size());
    }
}
