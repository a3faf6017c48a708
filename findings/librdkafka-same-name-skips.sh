#!/usr/bin/env bash
# librdkafka with Kafka: a topic is deleted and created again while a consumer is open. The new topic has another id,
# but the same leader epoch. The consumer keeps its old position, and skips the first records without an error.
# The way around it: stop the consumers first. A broker can begin the new topic in a higher leader epoch.
set -euo pipefail
version=2.16.2
port=${PORT:-19492}
folder=$(mktemp -d)
trap 'kill -9 $(jobs -p) 2> /dev/null || true; wait 2> /dev/null; rm -rf "$folder"' EXIT
cp "$(dirname "$0")/../tests/outside/kafka.pom.xml" "$folder/pom.xml"
cd "$folder"
mvn -q -B dependency:copy-dependencies -DoutputDirectory=libs -DincludeScope=runtime >&2
python3 -m venv venv
venv/bin/pip install -q "confluent-kafka==$version" 2> log || { cat log >&2; exit 1; }
cat > broker.properties <<END
process.roles=broker,controller
node.id=1
log.dirs=data
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1))
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:$((port + 1))
offsets.topic.replication.factor=1
auto.create.topics.enable=false
END
cat > main.py <<'END'
import sys
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

settings = {"bootstrap.servers": sys.argv[1], "log_level": 0}
admin = AdminClient(settings)

def create_with(values):
    admin.create_topics([NewTopic("t", 1, 1)], request_timeout=120)["t"].result()
    producer = Producer(settings)
    for value in values:
        producer.produce("t", value)
    producer.flush()

def read_until(last):
    values = []
    while last not in values:
        message = consumer.poll(120)
        values.append(message.error().name() if message.error() else message.value().decode())
    return " ".join(values)

create_with(["old0", "old1", "old2"])
# The client must not fetch from the new topic while that is still shorter than the old one.
consumer = Consumer(settings | {"group.id": "g", "auto.offset.reset": "earliest", "fetch.error.backoff.ms": 5000})
consumer.subscribe(["t"])
read_until("old2")

admin.delete_topics(["t"])["t"].result()
create_with([f"new{number}" for number in range(5)])
print("after the new topic:", read_until("new4"))
END
java -cp 'libs/*' kafka.tools.StorageTool format -t AAAAAAAAAAAAAAAAAAAAAg -c broker.properties > log 2>&1
java -cp 'libs/*' kafka.Kafka broker.properties > log 2>&1 &
seen=$(venv/bin/python main.py "127.0.0.1:$port")
echo "confluent-kafka $version, $(basename libs/kafka_*.jar .jar)"
echo "$seen"
[ "$seen" = "after the new topic: new3 new4" ] || { echo "this has changed" >&2; exit 1; }
