import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** What the programs share. Each takes the bootstrap servers, and prints "passed NAME" or "failed NAME" for a step. */
class Scenarios {
    interface Step {
        void run() throws Exception;
    }

    static final Duration POLL = Duration.ofMillis(100);
    static String bootstrap;

    static void step(String name, Step step) {
        var task = new FutureTask<Void>(() -> {
            step.run();
            return null;
        });
        var thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
        try {
            task.get(120, TimeUnit.SECONDS);
            System.out.println("passed " + name);
        } catch (Exception error) {
            task.cancel(true);
            System.out.println("failed " + name);
            error.printStackTrace(System.out);
        }
    }

    /** A step that must return this value. */
    static void expect(String name, Object expected, Callable<Object> actual) {
        step(name, () -> equal(expected, actual.call()));
    }

    static void equal(Object expected, Object actual) {
        if (!Objects.equals(expected, actual)) {
            throw new AssertionError("expected " + expected + ", got " + actual);
        }
    }

    /** The arguments are names and values in turn. */
    static Properties config(String... pairs) {
        var config = new Properties();
        config.put("bootstrap.servers", bootstrap);
        for (int at = 0; at < pairs.length; at += 2) {
            config.put(pairs[at], pairs[at + 1]);
        }
        return config;
    }

    static KafkaProducer<String, String> producer(String... pairs) {
        return new KafkaProducer<>(config(pairs), new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(String group, String protocol, String... pairs) {
        var config = config(pairs);
        config.putAll(Map.of("group.id", group, "group.protocol", protocol, "auto.offset.reset", "earliest"));
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    static void write(String topic, List<String> values, String... pairs) throws Exception {
        try (var producer = producer(pairs)) {
            for (var value : values) {
                producer.send(new ProducerRecord<>(topic, value)).get();
            }
        }
    }

    /** Subscribes, expects these values, and commits. */
    static void read(KafkaConsumer<String, String> consumer, String topic, List<String> expected) {
        var values = new ArrayList<String>();
        consumer.subscribe(List.of(topic));
        while (values.size() < expected.size()) {
            consumer.poll(POLL).forEach(record -> values.add(record.value()));
        }
        equal(expected, values);
        consumer.commitSync();
    }
}
