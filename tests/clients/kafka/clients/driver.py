"""Drives the Python client that the argument names. drivers.py describes the commands."""

import asyncio
import base64
import json
import sys
import time

import aiokafka
import confluent_kafka
import kafka


def decode(text):
    return None if text is None else base64.b64decode(text)


def encode(data):
    return None if data is None else base64.b64encode(data).decode()


def contents(record):
    headers = [(header["name"], decode(header["value"])) for header in record["headers"]]
    return {"key": decode(record["key"]), "value": decode(record["value"]), "headers": headers}


def received(offset, timestamp, key, value, headers):
    headers = [{"name": name, "value": encode(data)} for name, data in headers or []]
    return {"offset": offset, "timestamp": timestamp, "key": encode(key), "value": encode(value), "headers": headers}


class Confluent:
    producer = None
    consumer = None

    def settings(self, command):
        settings = {"bootstrap.servers": ",".join(command["servers"])}
        if login := command.get("login"):
            settings |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": login["mechanism"]}
            if login["mechanism"] == "OAUTHBEARER":
                settings["oauth_cb"] = lambda _: (login["secret"], time.time() + 3600)
            else:
                settings |= {"sasl.username": login["user"], "sasl.password": login["secret"]}
        return settings

    async def write(self, command):
        if self.producer is None:
            settings = self.settings(command)
            if command.get("codec"):
                settings["compression.type"] = command["codec"]
            if command.get("murmur"):
                settings["partitioner"] = "murmur2_random"
            self.producer = confluent_kafka.Producer(settings)

        errors = []
        for record in command["records"]:
            fields = contents(record) | {"timestamp": record["timestamp"]}
            self.producer.produce(command["topic"], on_delivery=lambda error, _: errors.append(error), **fields)
        self.producer.flush()
        if any(errors):
            raise OSError(errors)

    async def next(self, command):
        if self.consumer is None:
            group = {"group.id": command["group"], "auto.offset.reset": "earliest"}
            self.consumer = confluent_kafka.Consumer(self.settings(command) | group)
            self.consumer.subscribe([command["topic"]])

        message = self.consumer.poll()
        if message.error():
            raise OSError(message.error())
        _, timestamp = message.timestamp()
        return received(message.offset(), timestamp, message.key(), message.value(), message.headers())

    async def close(self):
        if self.consumer is not None:
            self.consumer.close()


def keywords(command):
    """The settings of kafka-python and aiokafka."""
    settings = {"bootstrap_servers": command["servers"]}
    if login := command.get("login"):
        settings |= {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": login["mechanism"]}
        settings |= {"sasl_plain_username": login["user"], "sasl_plain_password": login["secret"]}
    if command.get("codec"):
        settings["compression_type"] = command["codec"]
    if command.get("group"):
        settings |= {"group_id": command["group"], "auto_offset_reset": "earliest"}
    if command.get("committed"):
        settings["isolation_level"] = "read_committed"
    return settings


def send(producer, command):
    for record in command["records"]:
        yield producer.send(command["topic"], timestamp_ms=record["timestamp"], **contents(record))


class KafkaPython:
    producer = None
    consumer = None

    async def write(self, command):
        self.producer = self.producer or kafka.KafkaProducer(**keywords(command))
        for result in list(send(self.producer, command)):
            result.get()

    async def next(self, command):
        self.consumer = self.consumer or kafka.KafkaConsumer(command["topic"], **keywords(command))
        record = next(self.consumer)
        return received(record.offset, record.timestamp, record.key, record.value, record.headers)

    async def close(self):
        for client in filter(None, [self.producer, self.consumer]):
            client.close()


class Aiokafka:
    producer = None
    consumer = None

    async def write(self, command):
        if not self.producer:
            self.producer = aiokafka.AIOKafkaProducer(**keywords(command))
            await self.producer.start()
        await asyncio.gather(*[await queued for queued in send(self.producer, command)])

    async def next(self, command):
        if not self.consumer:
            self.consumer = aiokafka.AIOKafkaConsumer(command["topic"], **keywords(command))
            await self.consumer.start()
        record = await self.consumer.getone()
        return received(record.offset, record.timestamp, record.key, record.value, record.headers)

    async def close(self):
        for client in filter(None, [self.producer, self.consumer]):
            await client.stop()


async def main():
    kind = {"confluent-kafka": Confluent, "kafka-python": KafkaPython, "aiokafka": Aiokafka}[sys.argv[1]]
    client = kind()
    while line := await asyncio.to_thread(sys.stdin.readline):
        command = json.loads(line)
        answer = {}
        try:
            if command["action"] == "write":
                await client.write(command)
            elif command["action"] == "read":
                answer["records"] = [await client.next(command) for _ in range(command["count"])]
            else:
                await client.close()
                client = kind()
        except Exception as error:
            answer["error"] = repr(error)
        print(json.dumps(answer), flush=True)


asyncio.run(main())
