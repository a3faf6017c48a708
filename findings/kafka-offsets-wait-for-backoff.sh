#!/usr/bin/env bash
# Kafka: a commit is answered before its markers are written. If the next transaction sends its offsets at once, the
# Java producer waits a whole retry.backoff.ms (100 ms by default) in sendOffsetsToTransaction. Records do not wait so.
# This script sets the backoff to a second, so that no slow machine is mistaken for it.
# The way around it: call flush() before sendOffsetsToTransaction, or lower retry.backoff.ms.
set -euo pipefail
port=${PORT:-19392}
folder=$(mktemp -d)
trap 'kill -9 $(jobs -p) 2> /dev/null || true; wait 2> /dev/null; rm -rf "$folder"' EXIT
cp "$(dirname "$0")/../tests/outside/kafka.pom.xml" "$folder/pom.xml"
cd "$folder"
mvn -q -B dependency:copy-dependencies -DoutputDirectory=libs -DincludeScope=runtime >&2
cat > broker.properties <<END
process.roles=broker,controller
node.id=1
log.dirs=data
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1))
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:$((port + 1))
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
END
cat > Main.java <<'END'
import java.util.Map;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringSerializer;

public class Main {
    @SuppressWarnings("removal")
    public static void main(String[] arguments) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", arguments[0], "transactional.id", "w", "linger.ms", 0, "retry.backoff.ms", 1000);
        var offsets = Map.of(new TopicPartition("t", 0), new OffsetAndMetadata(0));
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        for (String way : new String[] {"warm-up", "with flush", "without flush"}) {
            int slow = 0;
            for (int round = 0; round < 20; round++) {
                long begun = System.nanoTime();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>("t", "value"));
                if (!way.equals("without flush")) producer.flush();
                producer.sendOffsetsToTransaction(offsets, new ConsumerGroupMetadata("g"));
                producer.commitTransaction();
                if (System.nanoTime() - begun >= 1e9) slow++;
            }
            System.out.println(way + ": " + slow + " of 20 transactions take a second");
        }
    }
}
END
java -cp 'libs/*' kafka.tools.StorageTool format -t AAAAAAAAAAAAAAAAAAAAAg -c broker.properties > log 2>&1
java -cp 'libs/*' kafka.Kafka broker.properties > log 2>&1 &
seen=$(java -cp 'libs/*' Main.java "127.0.0.1:$port" | grep flush)
basename libs/kafka-clients-*.jar .jar
echo "$seen"
[[ $seen == 'with flush: 0 '*'without flush: '[1-9]* ]] || { echo "this has changed" >&2; exit 1; }
