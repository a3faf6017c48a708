import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The worker of run.py with Kafka's Java client. Its arguments are the bootstrap servers and the name. */
public class Worker {
    public static void main(String[] arguments) {
        var settings = Map.<String, Object>of(
                "bootstrap.servers", arguments[0], "group.id", arguments[1], "share.acknowledgement.mode", "explicit");
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(arguments[1]));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                int value = Integer.parseInt(record.value());
                int count = record.deliveryCount().orElseThrow();
                System.out.println(System.currentTimeMillis() + " " + value + " " + count);
                if (value % 50 == 0) consumer.acknowledge(record, AcknowledgeType.REJECT);
                else if (value % 10 == 0 && count == 1) consumer.acknowledge(record, AcknowledgeType.RELEASE);
                else consumer.acknowledge(record, AcknowledgeType.ACCEPT);
            }
        }
    }
}
