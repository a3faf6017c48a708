import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.security.plain.PlainLoginModule;
import org.apache.kafka.common.security.scram.ScramLoginModule;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Drives Kafka's own client. drivers.py describes the commands. */
public class Driver {
    record Header(String name, byte[] value) {}

    record Message(long offset, long timestamp, byte[] key, byte[] value, List<Header> headers) {}

    record Login(String mechanism, String user, String secret) {}

    record Command(String action, List<String> servers, Login login, String topic, String codec, boolean murmur,
        List<Message> records, String group, boolean committed, int count) {}

    private KafkaProducer<byte[], byte[]> producer;
    private KafkaConsumer<byte[], byte[]> consumer;

    private static Map<String, Object> settings(Command command) {
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", command.servers));
        var login = command.login;
        if (login != null) {
            var module = login.mechanism.equals("PLAIN") ? PlainLoginModule.class : ScramLoginModule.class;
            settings.put("security.protocol", "SASL_PLAINTEXT");
            settings.put("sasl.mechanism", login.mechanism);
            settings.put("sasl.jaas.config",
                "%s required username=\"%s\" password=\"%s\";".formatted(module.getName(), login.user, login.secret));
        }
        return settings;
    }

    private void write(Command command) throws Exception {
        if (producer == null) {
            var settings = settings(command);
            if (command.codec != null) settings.put("compression.type", command.codec);
            producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        }

        var results = new ArrayList<Future<?>>();
        for (var message : command.records) {
            var record = new ProducerRecord<>(command.topic, null, message.timestamp, message.key, message.value);
            message.headers.forEach(header -> record.headers().add(header.name, header.value));
            results.add(producer.send(record));
        }
        for (var result : results) result.get();
    }

    private void read(Command command, List<Message> messages) {
        if (consumer == null) {
            var settings = settings(command);
            settings.putAll(Map.of("group.id", command.group, "auto.offset.reset", "earliest"));
            if (command.committed) settings.put("isolation.level", "read_committed");
            consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.subscribe(List.of(command.topic));
        }

        while (messages.size() < command.count) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                var headers = Arrays.stream(record.headers().toArray()).map(it -> new Header(it.key(), it.value()));
                messages.add(
                    new Message(record.offset(), record.timestamp(), record.key(), record.value(), headers.toList()));
            }
        }
    }

    private void close() {
        if (producer != null) producer.close();
        if (consumer != null) consumer.close();
        producer = null;
        consumer = null;
    }

    private Map<String, Object> answer(Command command) {
        var messages = new ArrayList<Message>();
        try {
            switch (command.action) {
                case "write" -> write(command);
                case "read" -> read(command, messages);
                default -> close();
            }
            return Map.of("records", messages);
        } catch (Exception error) {
            return Map.of("error", error.toString());
        }
    }

    public static void main(String[] arguments) throws Exception {
        var json = new ObjectMapper();
        var driver = new Driver();
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            System.out.println(json.writeValueAsString(driver.answer(json.readValue(lines.nextLine(), Command.class))));
        }
    }
}
