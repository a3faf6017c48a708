import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** Each task writes the numbers from 1 on to its partition of the topic `lines`. */
public class LineSource extends SourceConnector {
    public String version() { return "1"; }

    public ConfigDef config() { return new ConfigDef(); }

    public void start(Map<String, String> settings) {}

    public void stop() {}

    public Class<Lines> taskClass() { return Lines.class; }

    public ExactlyOnceSupport exactlyOnceSupport(Map<String, String> settings) { return ExactlyOnceSupport.SUPPORTED; }

    public List<Map<String, String>> taskConfigs(int count) {
        return IntStream.range(0, count).mapToObj(task -> Map.of("key", String.valueOf(task))).toList();
    }

    public static class Lines extends SourceTask {
        private String key;
        private long line;

        public String version() { return "1"; }

        public void start(Map<String, String> settings) {
            key = settings.get("key");
            var offset = context.offsetStorageReader().offset(Map.of("key", key));
            line = offset == null ? 0 : (Long) offset.get("line");
        }

        public void stop() {}

        public List<SourceRecord> poll() throws InterruptedException {
            Thread.sleep(100);
            line++;
            return List.of(new SourceRecord(Map.of("key", key), Map.of("line", line), "lines", Integer.valueOf(key),
                Schema.STRING_SCHEMA, key, Schema.INT64_SCHEMA, line));
        }
    }
}
