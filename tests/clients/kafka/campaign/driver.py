"""Lets the campaign call librdkafka. The campaign's kafka/driver.rs describes the calls."""

import json
import logging
import os
import socketserver
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

CALL_SECONDS = 10
POLL_RECORDS = 90
COMMON = {"socket.timeout.ms": 4000, "socket.connection.setup.timeout.ms": 4000, "logger": logging.getLogger()}


def partitions(items):
    return [TopicPartition(**item) for item in items]


class Session(socketserver.StreamRequestHandler):
    producer = None
    consumer = None
    # The membership under which the last records were polled.
    membership = None
    polled = ()

    def handle(self):
        for line in self.rfile:
            try:
                answer = self.run(*json.loads(line))
            except (KafkaException, SystemError) as raised:
                # The binding wraps a fatal error that is raised between two callbacks.
                while not isinstance(raised, KafkaException):
                    raised = raised.__cause__
                answer = {"error": raised.args[0].name(), "detail": raised.args[0].str()}
            self.wfile.write(json.dumps(answer).encode() + b"\n")

    def finish(self):
        self.producer = None
        if self.consumer is not None:
            self.consumer.close()
        super().finish()

    def run(self, name, argument):
        match name:
            case "producer":
                self.producer = Producer(COMMON | argument)
            case "consumer":
                self.consumer = Consumer(COMMON | {"group.id": "unused", "auto.offset.reset": "error"} | argument)
            case "init":
                self.producer.init_transactions(CALL_SECONDS)
            case "begin":
                self.producer.begin_transaction()
            case "send":
                return self.send(argument)
            case "send_offsets":
                return self.send_offsets(partitions(argument))
            case "commit":
                self.producer.commit_transaction(CALL_SECONDS)
            case "abort":
                self.producer.abort_transaction(CALL_SECONDS)
            case "subscribe":
                self.consumer.subscribe([argument], on_revoke=self.forget)
            case "assign":
                self.consumer.assign(partitions(argument))
            case "seek":
                for partition in partitions(argument):
                    self.consumer.seek(partition)
            case "poll":
                return self.poll()
            case "end":
                _, end = self.consumer.get_watermark_offsets(TopicPartition(**argument), CALL_SECONDS)
                return end
            case _:
                raise ValueError(name)
        return None

    def send(self, records):
        results = {}
        for index, record in enumerate(records):
            self.producer.produce(**record, on_delivery=lambda _, sent, index=index: results.update({index: sent}))
        while len(results) < len(records):
            self.producer.flush(1)

        for result in results.values():
            if result.error():
                raise KafkaException(result.error())
        return [results[index].offset() for index in range(len(records))]

    def send_offsets(self, offsets):
        """This call of librdkafka can outlast its timeout by minutes. The campaign then takes a new producer."""
        send = self.producer.send_offsets_to_transaction
        try:
            return ThreadPoolExecutor(1).submit(send, offsets, self.membership, CALL_SECONDS).result(CALL_SECONDS + 1)
        except TimeoutError:
            return {"error": "the call does not return"}

    def poll(self):
        self.polled = []
        while len(self.polled) < POLL_RECORDS:
            record = self.consumer.poll(0 if self.polled else 0.2)
            if record is None:
                break
            if record.error():
                raise KafkaException(record.error())
            value = int(record.value())
            self.polled.append({"partition": record.partition(), "offset": record.offset(), "value": value})

        self.membership = self.consumer.consumer_group_metadata()
        return {"records": self.polled}

    def forget(self, _, revoked):
        """The next owner of a partition reads its records again."""
        numbers = {partition.partition for partition in revoked}
        self.polled = [record for record in self.polled if record["partition"] not in numbers]


# The campaign counts the errors.
logging.disable()
server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Session)
print(server.socket.getsockname()[1], flush=True)
threading.Thread(target=server.serve_forever).start()
sys.stdin.read()
os._exit(0)
