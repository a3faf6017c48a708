import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;

/** Prints each record to the worker's log. */
public class LineSink extends SinkConnector {
    public String version() { return "1"; }

    public ConfigDef config() { return new ConfigDef(); }

    public void start(Map<String, String> settings) {}

    public void stop() {}

    public Class<Printer> taskClass() { return Printer.class; }

    public List<Map<String, String>> taskConfigs(int count) { return Collections.nCopies(count, Map.of()); }

    public static class Printer extends SinkTask {
        public String version() { return "1"; }

        public void start(Map<String, String> settings) {}

        public void stop() {}

        public void put(Collection<SinkRecord> records) {
            records.forEach(record -> System.err.println("sink: " + record.key() + " " + record.value()));
        }
    }
}
