"""The worker of run.py with confluent-kafka: worker.py BOOTSTRAP NAME"""

import sys
import time

from confluent_kafka import AcknowledgeType, ShareConsumer

bootstrap, name = sys.argv[1:]
settings = {"bootstrap.servers": bootstrap, "group.id": name, "share.acknowledgement.mode": "explicit", "log_level": 2}
consumer = ShareConsumer(settings)
consumer.subscribe([name])
while True:
    for message in consumer.poll(1):
        value = int(message.value())
        print(time.time_ns() // 1_000_000, value, message.delivery_count(), flush=True)
        if value % 50 == 0:
            consumer.acknowledge(message, AcknowledgeType.REJECT)
        elif value % 10 == 0 and message.delivery_count() == 1:
            consumer.acknowledge(message, AcknowledgeType.RELEASE)
        else:
            consumer.acknowledge(message, AcknowledgeType.ACCEPT)
