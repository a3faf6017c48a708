#!/usr/bin/env bash
# kafka-go: a Reader returns an empty value as nil, which is also how it returns a tombstone. A program that builds a table from a compacted
# topic, or copies the topic, deletes the keys with empty values. The broker here is the one for tests inside librdkafka.
# The way around it: write no empty values. Protocol Buffers encodes a message that has only defaults as one.
set -euo pipefail
version=0.4.51
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
cat > main.go <<'END'
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/segmentio/kafka-go"
)

func main() {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: os.Args[1:], Topic: "t"})
	for range 2 {
		message, err := reader.ReadMessage(context.Background())
		if err != nil {
			panic(err)
		}
		fmt.Printf("kafka-go: %s is %#v\n", message.Key, message.Value)
	}
}
END
cat > main.py <<'END'
import subprocess
from confluent_kafka import Consumer, Producer, TopicPartition
producer = Producer({"test.mock.num.brokers": 1, "log_level": 0})
producer.produce("t", b"", "empty", partition=0)
producer.produce("t", None, "tombstone", partition=0)
producer.flush(30)
address = f"127.0.0.1:{producer.list_topics().brokers[1].port}"
consumer = Consumer({"bootstrap.servers": address, "group.id": "g"})
consumer.assign([TopicPartition("t", 0, 0)])
for message in consumer.consume(2, 30):
    print(f"librdkafka: {message.key().decode()} is {message.value()}", flush=True)
consumer.close()
subprocess.run(["./reader", address], check=True, timeout=60)
END
{
    go mod init reader && go get "github.com/segmentio/kafka-go@v$version" && go build &&
        python3 -m venv venv && venv/bin/pip install -q confluent-kafka==2.16.2
} 2> log || { cat log >&2; exit 1; }
seen=$(venv/bin/python main.py)
echo "kafka-go $version"
echo "$seen"
[ "$seen" = "librdkafka: empty is b''
librdkafka: tombstone is None
kafka-go: empty is []byte(nil)
kafka-go: tombstone is []byte(nil)" ] || { echo "this has changed" >&2; exit 1; }
