"""Copies two records from the topic `in` to a new topic `out` in a transaction. The argument is the Kafka address."""

import sys

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
from kafka.admin import NewTopic

server = {"bootstrap_servers": sys.argv[1]}
admin = KafkaAdminClient(**server)
admin.create_topics([NewTopic("out", 1, 1)])

group = {"group_id": "copier", "auto_offset_reset": "earliest", "enable_auto_commit": False}
consumer = KafkaConsumer("in", consumer_timeout_ms=60_000, **group, **server)
records = [next(consumer), next(consumer)]

producer = KafkaProducer(transactional_id="copier", compression_type="gzip", **server)
producer.init_transactions()
producer.begin_transaction()
for record in records:
    producer.send("out", key=record.key, value=record.value, headers=record.headers).get(60)
source = TopicPartition("in", 0)
producer.send_offsets_to_transaction({source: OffsetAndMetadata(2, "", -1)}, consumer.group_metadata())
producer.commit_transaction()
print(consumer.committed(source))

for client in [producer, consumer, admin]:
    client.close()
