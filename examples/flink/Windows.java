// Counts the departures of each airport in windows of five minutes, and writes each window once.
// Usage: java -cp LIBRARIES:windows.jar Windows BOOTSTRAP [SETTING=VALUE…]

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.Duration;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.windowing.assigners.TumblingEventTimeWindows;
import org.apache.flink.util.Collector;
import org.apache.kafka.clients.producer.ProducerRecord;

public class Windows {
    /** One departure, or the sum of those in a window. */
    public record Window(String origin, long start, int flights, int delayed) {
        Window plus(Window more) {
            return new Window(origin, start, flights + more.flights, delayed + more.delayed);
        }
    }

    static final Duration SIZE = Duration.ofMinutes(5);
    static final ObjectMapper JSON = new ObjectMapper();

    /** A cancelled flight has no delay. */
    static void parse(String text, Collector<Window> out) throws Exception {
        JsonNode departure = JSON.readTree(text);
        if (departure.hasNonNull("delay")) {
            long start = departure.get("scheduled").asLong() / SIZE.toMillis() * SIZE.toMillis();
            out.collect(new Window(departure.get("origin").asText(), start, 1, departure.get("delay").asInt() >= 15 ? 1 : 0));
        }
    }

    public static void main(String[] arguments) throws Exception {
        var settings = new Configuration();
        settings.setString("execution.target", "local");
        settings.setString("execution.attached", "true");
        for (int at = 1; at < arguments.length; at++) {
            String[] pair = arguments[at].split("=", 2);
            settings.setString(pair[0], pair[1]);
        }
        var flink = new StreamExecutionEnvironment(settings).enableCheckpointing(1_000);

        var source = KafkaSource.<String>builder()
            .setBootstrapServers(arguments[0])
            .setTopics("departures")
            .setGroupId("flink")
            // Without this line, the job goes on with new records.
            .setBounded(OffsetsInitializer.latest())
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        KafkaRecordSerializationSchema<Window> asRecord = (window, context, time) -> {
            byte[] key = (window.origin() + "@" + window.start()).getBytes();
            return new ProducerRecord<>("windows", key, JSON.valueToTree(window).toString().getBytes());
        };
        var sink = KafkaSink.<Window>builder()
            .setBootstrapServers(arguments[0])
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("flink")
            // Flink's default of an hour is above the limit of Tidegate and of Kafka.
            .setProperty("transaction.timeout.ms", "600000")
            .setRecordSerializer(asRecord)
            .build();

        // A delayed flight is a late record. The longest delay is 22 hours.
        flink.fromSource(source, WatermarkStrategy.forBoundedOutOfOrderness(Duration.ofDays(1)), "departures")
            .flatMap(Windows::parse, Types.POJO(Window.class))
            .keyBy(Window::origin)
            .window(TumblingEventTimeWindows.of(SIZE))
            .reduce(Window::plus)
            .sinkTo(sink);
        flink.execute("windows");
    }
}
