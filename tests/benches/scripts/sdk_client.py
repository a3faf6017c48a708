"""One round of sdk.py. Usage: sdk_client.py ours|peer ADDRESS TOPIC RECORDS"""

import itertools
import json
import sys
import time

from kafka import KafkaConsumer, KafkaProducer
from tidegate import Tidegate

side, address, topic, count = *sys.argv[1:4], int(sys.argv[4])

if side == "ours":
    producer = Tidegate(address)
    send = lambda key, value: producer.produce(topic, value, key=key)
    read = lambda: (record.value for record in producer.consume(topic, group=topic))
else:
    producer = KafkaProducer(bootstrap_servers=address, acks="all", batch_size=256 << 10, linger_ms=5)
    send = lambda key, value: producer.send(topic, json.dumps(value).encode(), key.encode())
    settings = {"bootstrap_servers": address, "group_id": topic, "auto_offset_reset": "earliest", "max_poll_records": 5_000}
    read = lambda: (json.loads(record.value) for record in KafkaConsumer(topic, **settings))

send("first", {"id": 0})
producer.flush()
begun = time.perf_counter()
for number in range(count):
    send(f"customer-{number % 1000}", {"id": number, "item": "a box of green tea", "total": 12.5, "note": "x" * 32})
producer.flush()
print(count / (time.perf_counter() - begun))

values = read()
first = next(values)["id"]
begun = time.perf_counter()
assert first + sum(value["id"] for value in itertools.islice(values, count)) == count * (count - 1) // 2
print(count / (time.perf_counter() - begun))
