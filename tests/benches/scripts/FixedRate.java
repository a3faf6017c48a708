import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Writes records of 1 KiB to a topic with retention and to a compacted one, in turn. Each line of the input has an
 * address, the records a second (0 for as many as possible), a number of windows, and the seconds of one. For each
 * window the output has a line with its records, and p50, p99 and p99.9 in ms. A latency counts from the time at which
 * its record was due.
 */
public class FixedRate {
    static final int KEYS = 10_000;
    static final String SEGMENT_BYTES = "" + (64 << 20);
    static final List<NewTopic> TOPICS = List.of(
        topic("kept", Map.of("segment.bytes", SEGMENT_BYTES, "retention.bytes", SEGMENT_BYTES, "file.delete.delay.ms", "0")),
        topic("compacted", Map.of("segment.bytes", SEGMENT_BYTES, "cleanup.policy", "compact")));

    static NewTopic topic(String name, Map<String, String> configs) {
        return new NewTopic(name, 2, (short) 1).configs(configs);
    }

    public static void main(String[] unused) throws Exception {
        var lines = new Scanner(System.in);
        while (lines.hasNext()) {
            run(lines.next(), lines.nextLong(), lines.nextInt(), lines.nextLong() * 1_000_000_000);
            System.out.println("done");
        }
    }

    static void run(String address, long rate, int windowCount, long windowNanos) throws Exception {
        Map<String, Object> configs = Map.of("bootstrap.servers", address, "linger.ms", 0, "batch.size", 128 << 10);
        try (var admin = Admin.create(configs)) {
            if (admin.listTopics().names().get().isEmpty()) admin.createTopics(TOPICS).all().get();
        }

        var windows = new Window[windowCount];
        Arrays.setAll(windows, number -> new Window());
        var value = new byte[1024];
        new Random(1).nextBytes(value);
        try (var producer = new KafkaProducer<>(configs, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (var topic : TOPICS) producer.send(new ProducerRecord<>(topic.name(), new byte[1], value)).get();

            long begun = System.nanoTime();
            for (long sent = 0; ; sent++) {
                long due = rate == 0 ? System.nanoTime() : begun + sent * 1_000_000_000 / rate;
                if (due - begun >= windowCount * windowNanos) break;
                while (System.nanoTime() < due) LockSupport.parkNanos(due - System.nanoTime());

                var window = windows[(int) ((due - begun) / windowNanos)];
                var key = Long.toString(sent / 2 % KEYS).getBytes();
                var record = new ProducerRecord<>(TOPICS.get((int) (sent % 2)).name(), key, value);
                producer.send(record, (written, error) -> window.add(System.nanoTime() - due, error));
            }
        }

        for (var window : windows) window.print();
    }

    /** A histogram whose buckets grow by 2 %. Only the producer's thread adds to it. */
    static class Window {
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

        void print() {
            System.out.println(records + " " + millis(0.5) + " " + millis(0.99) + " " + millis(0.999));
        }
    }
}
