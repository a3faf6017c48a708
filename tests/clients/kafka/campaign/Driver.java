import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.net.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** Lets the campaign call the Java client. The campaign's kafka/driver.rs describes the calls. */
public class Driver implements ConsumerRebalanceListener {
    static final ObjectMapper JSON = new ObjectMapper();

    Producer<String, String> producer;
    Consumer<String, String> consumer;
    /** The membership under which the last records were polled. */
    ConsumerGroupMetadata membership;

    public static void main(String[] arguments) throws IOException {
        var listener = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"));
        System.out.println(listener.getLocalPort());
        new Thread(() -> {
            new Scanner(System.in).hasNext();
            Runtime.getRuntime().halt(0);
        }).start();

        while (true) {
            var socket = listener.accept();
            new Thread(() -> new Driver().serve(socket)).start();
        }
    }

    void serve(Socket socket) {
        try (socket) {
            var lines = new Scanner(socket.getInputStream());
            while (lines.hasNextLine()) {
                var answer = answer(JSON.readTree(lines.nextLine()));
                socket.getOutputStream().write((JSON.writeValueAsString(answer) + "\n").getBytes());
            }
        } catch (IOException error) {
            System.err.println("the campaign is gone: " + error);
        } finally {
            if (producer != null) producer.close(Duration.ZERO);
            if (consumer != null) consumer.close();
        }
    }

    Object answer(JsonNode call) {
        try {
            return run(call.get(0).asText(), call.get(1));
        } catch (Exception error) {
            Throwable cause = error;
            while (cause.getCause() != null) cause = cause.getCause();
            return Map.of("error", cause.getClass().getSimpleName(), "detail", String.valueOf(error.getMessage()));
        }
    }

    Object run(String name, JsonNode argument) throws Exception {
        switch (name) {
            case "producer" -> producer =
                new KafkaProducer<>(config(argument), new StringSerializer(), new StringSerializer());
            case "consumer" -> consumer =
                new KafkaConsumer<>(config(argument), new StringDeserializer(), new StringDeserializer());
            case "init" -> producer.initTransactions();
            case "begin" -> producer.beginTransaction();
            case "send" -> { return send(argument); }
            case "send_offsets" -> producer.sendOffsetsToTransaction(offsets(argument), membership);
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "subscribe" -> consumer.subscribe(List.of(argument.asText()), this);
            case "assign" -> {
                consumer.assign(offsets(argument).keySet());
                offsets(argument).forEach(consumer::seek);
            }
            case "seek" -> offsets(argument).forEach(consumer::seek);
            case "poll" -> { return poll(); }
            case "end" -> { return consumer.endOffsets(List.of(partition(argument))).get(partition(argument)); }
            default -> throw new IllegalArgumentException(name);
        }
        return null;
    }

    static Properties config(JsonNode given) {
        var config = new Properties();
        config.put("request.timeout.ms", "4000");
        config.put("max.block.ms", "10000");
        config.put("default.api.timeout.ms", "10000");
        config.put("max.poll.records", "90");
        config.put("auto.offset.reset", "none");
        config.put("metric.reporters", "");
        given.properties().forEach(entry -> config.put(entry.getKey(), entry.getValue().asText()));

        var login = "org.apache.kafka.common.security.plain.PlainLoginModule required username='%s' password='%s';";
        if (given.has("sasl.password")) {
            config.put("sasl.jaas.config", login.formatted(config.get("sasl.username"), config.get("sasl.password")));
        }
        return config;
    }

    static TopicPartition partition(JsonNode item) {
        return new TopicPartition(item.get("topic").asText(), item.get("partition").asInt());
    }

    static Map<TopicPartition, OffsetAndMetadata> offsets(JsonNode items) {
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        items.forEach(item -> offsets.put(partition(item), new OffsetAndMetadata(item.get("offset").asLong())));
        return offsets;
    }

    List<Long> send(JsonNode records) throws Exception {
        var results = new ArrayList<Future<RecordMetadata>>();
        for (var record : records) {
            var to = partition(record);
            var key = record.get("key").asText();
            var value = record.get("value").asText();
            results.add(producer.send(new ProducerRecord<>(to.topic(), to.partition(), key, value)));
        }

        var offsets = new ArrayList<Long>();
        for (var result : results) offsets.add(result.get().offset());
        return offsets;
    }

    Object poll() {
        var records = new ArrayList<Object>();
        for (var record : consumer.poll(Duration.ofMillis(200))) {
            var value = Long.parseLong(record.value());
            records.add(Map.of("partition", record.partition(), "offset", record.offset(), "value", value));
        }
        if (!consumer.subscription().isEmpty()) membership = consumer.groupMetadata();
        return Map.of("records", records);
    }

    /** With a listener, the consumer gives up partitions only during a poll. */
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}
}
