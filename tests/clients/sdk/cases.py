"""What the Python client does with one node. Usage: cases.py URL [unittest's arguments]"""

import asyncio
import contextlib
import http.server
import logging
import os
import signal
import socket
import subprocess
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from tidegate import AsyncTidegate, KeyState, Reject, RetryAfter, Tidegate, TidegateError

URL = sys.argv.pop(1)
logging.disable(logging.ERROR)


class Cases(unittest.TestCase):
    def setUp(self):
        self.tg = self.enterContext(Tidegate(URL))
        self.name = self._testMethodName
        self.tg.api.ensure_topic(self.name, {"partitions": 1})

    def fill(self, count):
        for number in range(count):
            self.tg.produce(self.name, number)
        self.tg.flush()

    def consume(self, **options):
        return self.tg.consume(self.name, group=self.name, idle_timeout=0, **options)

    def stored(self):
        return [record.value for record in self.tg.follow(self.name, start="earliest", idle_timeout=0)]

    def fails(self, code, call, *arguments):
        with self.assertRaises(TidegateError) as raised:
            call(*arguments)
        self.assertEqual(raised.exception.code, code)
        return raised.exception

    def indexed(self):
        topic = f"{self.name}-keys"
        self.tg.api.ensure_topic(topic, {"partitions": 2, "config": {"key.index": "history", "key.idle.ms": "-1"}})
        return topic

    def test_any_key_is_read_listed_and_deleted(self):
        topic, keys = self.indexed(), self.tg.keys
        names = ["..", "a/b", "a?%", b"\xfb\xff"]
        for number in range(5):
            for key in names:
                self.tg.produce(topic, number, key=key)
        self.tg.flush()

        listed = list(keys.list(topic, page_size=1))
        self.assertEqual([it.key for it in listed], names)
        self.assertEqual([it.key for it in keys.list(topic, "a")], ["a/b", "a?%"])
        for key, _, key_end in listed:
            latest = keys.get(topic, key)
            self.assertEqual((latest.value, latest.key_end), (4, key_end))
            self.assertEqual([it.value for it in keys.history(topic, key, max_records=2)], [0, 1, 2, 3, 4])
            self.assertEqual([it.value for it in keys.history(topic, key, tail=3, max_records=2)], [2, 3, 4])
            keys.delete(topic, key)
            self.assertEqual(keys.get(topic, key), KeyState(None, 0))
        self.assertEqual(list(keys.list(topic)), [])
        self.fails("no-key-index", keys.get, self.name, "a")

    def test_a_stale_key_condition_writes_nothing(self):
        topic, keys = self.indexed(), self.tg.keys

        def transact(expected):
            with self.tg.transaction() as transaction:
                transaction.produce(topic, 2, key="a", expected_key_end=expected)

        key_end = keys.append(topic, 1, key="a", expected_key_end=0)
        self.tg.produce(topic, 7, key="b")
        error = self.fails("key-changed", lambda: keys.append(topic, 9, key="a", expected_key_end=0))
        self.assertEqual(error.key_end, key_end)
        self.fails("key-changed", lambda: keys.delete(topic, "a", expected_key_end=0))
        self.fails("key-changed", transact, 0)
        self.assertRaises(TypeError, self.tg.produce, topic, 9, key="a", expected_key_end=key_end)

        self.assertEqual(keys.get(topic, "b").value, 7)
        self.assertEqual([it.value for it in keys.history(topic, "a")], [1])
        transact(key_end)

    def test_asyncio_pages_through_keys(self):
        topic = self.indexed()

        async def main():
            async with AsyncTidegate(URL) as tg:
                await asyncio.gather(*(tg.produce(topic, number, key=key) for number, key in enumerate("aab")))
                history = [it.value async for it in tg.keys.history(topic, "a", max_records=1)]
                return history, [it.key async for it in tg.keys.list(topic, page_size=1)]

        self.assertEqual(asyncio.run(main()), ([0, 1], ["a", "b"]))

    def test_values_come_back(self):
        values = [{"large": 2**70, "text": "a\u2028b\x85c"}, "text", b"\x00\xff", None, [], 1.5]
        for value in values:
            self.tg.produce(self.name, value, key=b"\xff", headers={"a": "b", "c": b"\xfe", "d": None})
        self.tg.flush()
        self.assertEqual(self.stored(), values)
        first = next(self.consume())
        self.assertEqual((first.key, first.headers), (b"\xff", {"a": "b", "c": b"\xfe", "d": None}))

    def test_invalid_arguments_fail_at_once(self):
        for value, options in [(object(), {}), (float("nan"), {}), ("\ud800", {}), (1, {"key": 7}), (1, {"kye": "a"})]:
            with self.assertRaises((TypeError, ValueError)):
                self.tg.produce(self.name, value, **options)
        for servers in ["", "a:1,", "ftp://a", "http://me:secret@a"]:
            self.assertRaises(ValueError, Tidegate, servers)
        self.assertRaises(ValueError, Tidegate, URL, token="two\nlines")
        self.enterContext(Tidegate(URL, token="from a file\n", timeout=1)).api.get_topic(self.name)

        with self.tg.transaction() as transaction:
            pass
        self.assertRaises(ValueError, transaction.produce, self.name, 1)

    def test_a_result_does_not_block_its_loop(self):
        async def write():
            async with AsyncTidegate(URL) as tg:
                self.assertRaises(RuntimeError, tg.produce(self.name, 1).result)

        asyncio.run(write())

    def test_a_bad_record_fails_alone(self):
        async def write():
            async with AsyncTidegate(URL) as tg:
                for number in range(9):
                    tg.produce(self.name, number, **{4: {"partition": 7}, 6: {"timestamp": 1.5}}.get(number, {}))

        self.fails("partition-not-found", asyncio.run, write())
        self.assertEqual(self.stored(), [0, 1, 2, 3, 5, 7, 8])

    def test_a_record_that_breaks_a_rule_of_the_token_fails_alone(self):
        async def write():
            async with AsyncTidegate(URL) as tg:
                send = tg._transport.send

                async def check_rule(call):
                    if b"forged" in call.body:
                        raise TidegateError.of_problem({"code": "forbidden", "side_effects": "none"})
                    return await send(call)

                tg._transport.send = check_rule
                for value in [0, "forged", 2]:
                    tg.produce(self.name, value)

        self.fails("forbidden", asyncio.run, write())
        self.assertEqual(self.stored(), [0, 2])

    def test_a_result_hides_no_other_error(self):
        async def write():
            async with AsyncTidegate(URL) as tg:
                tg.produce("missing", 1)
                with contextlib.suppress(TidegateError):
                    await tg.produce("missing", 2)

        self.fails("topic-not-found", asyncio.run, write())

    def test_a_break_hides_no_error(self):
        self.fill(2)
        for record in self.consume():
            if record.value == 1:
                break
            self.tg.produce("missing", 1)
        self.fails("topic-not-found", self.tg.flush)
        self.assertEqual(len(list(self.consume())), 2)

    def test_close_ends_the_loops(self):
        self.fill(3)
        has_begun = threading.Event()
        follower = self.enterContext(ThreadPoolExecutor()).submit(
            lambda: [has_begun.set() for record in self.tg.follow(self.name, start="earliest") if record.value == 2]
        )
        has_begun.wait()
        self.assertEqual([(record.value, self.tg.close()) for record in self.consume()], [(0, None)])
        self.assertEqual(len(follower.result(15)), 1)

    def test_a_condition_guards_a_partition(self):
        def write(offset):
            with self.tg.transaction() as transaction:
                transaction.expect(self.name, 0, offset)
                transaction.produce(self.name, "first", partition=0)
                transaction.produce(self.name, "second", partition=0)

        self.fill(1)
        self.fails("offset-mismatch", write, 0)
        write(1)
        self.assertEqual(self.stored(), [0, "first", "second"])

    def test_a_silent_node_costs_no_membership(self):
        self.fill(1)
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        with Tidegate(f"{URL},127.0.0.1:{silent.getsockname()[1]}") as tg:
            for _ in tg.consume(self.name, group=self.name, idle_timeout=0, session_timeout_ms=4_000, max_poll_interval_ms=60_000):
                tg._background().client._transport.change_server()
                time.sleep(5)
                self.assertEqual(len(self.tg.api.get_group(self.name)["members"]), 1)

    def test_an_error_is_raised_once(self):
        self.fails("topic-not-found", self.tg.produce("missing", 1).result)
        self.tg.flush()
        self.tg.produce("missing", 1)
        self.fails("topic-not-found", self.tg.flush)
        self.tg.flush()

    def test_only_handled_records_are_committed(self):
        self.fill(5)
        for record in self.consume():
            if record.value == 2:
                break
        self.assertEqual([record.value for record in self.consume()], [2, 3, 4])
        group = self.tg.api.get_group(self.name)
        self.assertEqual((group["lag_records"], group["members"]), (0, []))

    def test_a_record_is_not_committed_without_its_result(self):
        self.fill(3)
        for record in self.consume():
            if record.value == 0:
                self.tg.produce("missing", 1)
            else:
                self.fails("topic-not-found", self.tg.flush)
                self.tg.close()
                break
        self.tg = self.enterContext(Tidegate(URL))
        self.assertEqual(len(list(self.consume())), 3)

    def test_a_failed_transaction_gets_its_batch_again(self):
        self.fill(2)
        targets = ["missing", self.name]
        sizes = []
        for batch in self.tg.batches(self.name, group=self.name, idle_timeout=0, filter="value < 2"):
            sizes.append(len(batch))
            try:
                with self.tg.transaction(batch) as transaction:
                    transaction.produce(targets.pop(0), 9)
            except TidegateError as error:
                self.assertEqual(error.code, "topic-not-found")
        self.assertEqual((sizes, self.stored()), ([2, 2], [0, 1, 9]))

    def test_a_failed_transaction_can_be_tried_again(self):
        self.fill(1)
        for batch in self.tg.batches(self.name, group=self.name, idle_timeout=0, filter="value < 1"):
            with contextlib.suppress(KeyError), self.tg.transaction(batch):
                raise KeyError
            with self.tg.transaction(batch) as transaction:
                transaction.produce(self.name, 9)
        self.assertEqual(self.stored(), [0, 9])

    def test_heartbeats_keep_a_slow_member(self):
        self.fill(1)
        for _ in self.consume(session_timeout_ms=2_000, max_poll_interval_ms=60_000):
            before = self.tg.api.get_group(self.name)["members"]
            time.sleep(3)
        self.assertEqual((len(before), self.tg.api.get_group(self.name)["lag_records"]), (1, 0))

    def test_a_slow_acknowledgement_does_not_shrink_the_batches(self):
        self.fill(50)
        producer = self.tg._background().client._producer
        send = producer._send

        async def send_slowly(topic, records):
            await asyncio.sleep(1.1)
            return await send(topic, records)

        producer._send = send_slowly
        batches = self.tg.batches(self.name, group=self.name)
        first = next(batches)
        self.tg.produce(self.name, "result")
        self.assertEqual((len(first), len(next(batches))), (10, 40))

    def test_a_follower_goes_on_at_its_cursor(self):
        self.fill(3)
        cursor = list(self.tg.follow(self.name, start="earliest", idle_timeout=0))[-1].cursor
        self.fill(3)
        self.tg.api.trim_partition(self.name, 0, {"before_offset": 4})
        gaps = []
        note = lambda gap: (self.tg.flush(), gaps.append(gap))
        offsets = [record.offset for record in self.tg.follow(self.name, cursor=cursor, idle_timeout=0, on_gap=note)]
        self.assertEqual((offsets, [(gap.from_offset, gap.to_offset) for gap in gaps]), ([4, 5], [(3, 4)]))

    def test_a_follower_selects_its_records(self):
        topic = f"{self.name}-2"
        self.tg.api.ensure_topic(topic, {"partitions": 2})
        home = self.tg.produce(topic, 0, key="a", timestamp=1_000).result()["partition"]
        self.tg.produce(topic, 1, key="a", timestamp=2_000, partition=1 - home)
        self.tg.produce(topic, 2, key="b", timestamp=3_000, partition=home)
        self.tg.flush()
        follow = lambda **options: list(self.tg.follow(topic, idle_timeout=0, **options))
        values = lambda **options: sorted(record.value for record in follow(**options))
        self.assertEqual(values(offset=0, key="a"), [0, 1])
        self.assertEqual(values(timestamp=2_000), [1, 2])
        self.assertEqual(values(offset=1, partitions=[home]), [2])

        of_key = {"offset": 0, "key": "a", "key_partition_only": True}
        [first] = follow(**of_key)
        self.tg.produce(topic, 3, key="b", partition=home)
        self.tg.produce(topic, 4, key="a")
        self.tg.flush()
        self.assertEqual(values(**of_key, cursor=first.cursor), [4])

    def test_a_worker_extends_and_settles(self):
        self.fill(4)
        self.tg.api.ensure_queue(self.name, {"topics": [self.name], "lease_ms": 1_500, "backoff": {"first_ms": 0}})
        seen = []

        def handle(job):
            seen.append((job.value, job.delivery))
            if job.value == 0:
                time.sleep(2.5)
            elif job.delivery == 1:
                raise [Reject("never"), RetryAfter(0), KeyError("a bug")][job.value - 1]

        self.tg.work(self.name, handle, concurrency=4, idle_timeout=0.2)
        self.assertEqual(sorted(seen), [(0, 1), (1, 1), (2, 1), (2, 2), (3, 1), (3, 2)])
        self.assertEqual(self.tg.api.get_queue(self.name)["status"]["totals"]["acknowledged"], 3)

    def test_odd_handlers_acknowledge_nothing(self):
        async def later(_):
            pass

        self.fill(1)
        self.tg.api.ensure_queue(self.name, {"topics": [self.name], "backoff": {"first_ms": 0}})
        self.assertRaises(TypeError, self.tg.work, self.name, later, idle_timeout=1)
        handlers = [later, lambda _: next(iter([])), lambda _: sys.exit(3)]
        self.assertRaises(SystemExit, self.tg.work, self.name, lambda job: handlers[job.delivery - 1](job), idle_timeout=5)
        self.assertEqual(self.tg.api.get_queue(self.name)["status"]["totals"]["acknowledged"], 0)

    def test_a_job_is_not_acknowledged_without_its_result(self):
        self.fill(1)
        self.tg.api.ensure_queue(self.name, {"topics": [self.name], "filter": "value == 0", "backoff": {"first_ms": 0}})
        topics = ["missing", self.name]
        self.tg.work(self.name, lambda job: self.tg.produce(topics[job.delivery - 1], 1), idle_timeout=1)
        self.assertEqual(self.stored(), [0, 1])

    def test_a_proxy_has_a_clear_error(self):
        requests = []

        class Proxy(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                requests.append(self.rfile.read(int(self.headers["content-length"])))
                self.send_error(502)

            def log_message(self, *_):
                pass

        proxy = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Proxy))
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        self.addCleanup(proxy.shutdown)
        with Tidegate(f"127.0.0.1:{proxy.server_port},{URL}") as tg:
            # It is not safe to repeat.
            error = self.fails("unexpected-response", tg.api.create_topic, {"name": "any"})
            self.assertEqual((len(requests), error.may_have_effect), (1, True))
            tg.api.get_topic(self.name)

    def test_a_program_that_ends_loses_nothing(self):
        by_name = URL.replace("127.0.0.1", "localhost")
        program = f"import tidegate, time\ntg = tidegate.Tidegate({by_name!r}, token=lambda: (time.sleep(0.5), 'any')[1])\nfor n in range(9000): tg.produce({self.name!r}, n)"
        subprocess.run([sys.executable, "-c", program], check=True)
        self.assertEqual(self.stored(), list(range(9000)))

    def test_a_killed_member_has_only_its_session(self):
        self.fill(1)
        program = f"""import os, tidegate
for _ in tidegate.Tidegate({URL!r}).consume({self.name!r}, group={self.name!r}, session_timeout_ms=1000): os._exit(0)"""
        subprocess.run([sys.executable, "-c", program], check=True)
        records = self.tg.consume(self.name, group=self.name, idle_timeout=15)
        self.assertEqual(next(records).value, 0)

    def test_a_stuck_member_loses_its_partitions(self):
        self.fill(1)
        stuck = self.tg.consume(self.name, group=self.name, session_timeout_ms=1000, max_poll_interval_ms=1000)
        next(stuck)
        records = self.tg.consume(self.name, group=self.name, idle_timeout=15)
        self.assertEqual(next(records).value, 0)

    def test_ctrl_c_leaves_the_group(self):
        self.fill(2)
        program = f"""import tidegate
with tidegate.Tidegate({URL!r}) as tg:
    for record in tg.consume({self.name!r}, group={self.name!r}): print(record.value, flush=True)"""
        with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as child:
            child.stdout.readline()
            while self.tg.api.get_group(self.name)["lag_records"] > 0:
                time.sleep(0.01)
            os.kill(child.pid, signal.SIGINT)
            child.wait(15)
        self.assertEqual(self.tg.api.get_group(self.name)["members"], [])

    def test_a_short_last_attempt_hides_no_error(self):
        """The server closes the first connection, and does not take the second one."""
        with socket.create_server(("127.0.0.1", 0)) as server:
            threading.Thread(target=lambda: server.accept()[0].close(), daemon=True).start()
            with Tidegate(f"127.0.0.1:{server.getsockname()[1]}", timeout=1) as tg:
                with self.assertRaises(TidegateError) as raised:
                    tg.api.get_topic(self.name)
        self.assertEqual(raised.exception.code, "unreachable")


signal.signal(signal.SIGINT, signal.default_int_handler)
unittest.main()
