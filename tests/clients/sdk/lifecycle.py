"""What the Python client does when a process forks, pauses or exits. Usage: lifecycle.py URL [unittest's arguments]"""

import asyncio
import logging
import signal
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
import unittest
from pathlib import Path
from unittest import mock

import httpx
from tidegate import AsyncTidegate, Tidegate, TidegateError

URL = sys.argv.pop(1)
SECONDS_MAX = 60
logging.disable(logging.ERROR)


def run(work):
    return asyncio.run(asyncio.wait_for(work, SECONDS_MAX))


async def cancel_other_tasks():
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)


class Fixture(unittest.TestCase):
    def setUp(self):
        self.tg = self.enterContext(Tidegate(URL))
        self.name = self._testMethodName
        self.tg.api.ensure_topic(self.name, {"partitions": 1})

    def stored(self):
        return [record.value for record in self.tg.follow(self.name, start="earliest", idle_timeout=0)]

    def start(self, program):
        """Starts a program that can use `URL` and `NAME`."""
        path = Path(self.enterContext(tempfile.TemporaryDirectory())) / "program.py"
        path.write_text(f"URL = {URL!r}\nNAME = {self.name!r}\n{textwrap.dedent(program)}")
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        child = self.enterContext(subprocess.Popen([sys.executable, path], text=True, **pipes))
        self.addCleanup(child.kill)
        return child

    def finish(self, child, status=0):
        """Returns the program's standard error."""
        _, errors = child.communicate(timeout=SECONDS_MAX)
        self.assertEqual(child.returncode, status, errors)
        return errors


class Records(Fixture):
    def test_one_await_waits_for_the_record_and_none_loses_nothing(self):
        async def write():
            tg = AsyncTidegate(URL)
            self.assertEqual((await tg.produce(self.name, 0))["offset"], 0)
            tg.produce(self.name, 1)

        asyncio.run(write())
        self.assertEqual(self.stored(), [0, 1])

    def test_a_full_buffer_is_an_error(self):
        async def write():
            async with AsyncTidegate(URL) as tg:
                with mock.patch("tidegate._producer.BUFFER_BYTES", 1):
                    tg.produce(self.name, 0)
                    with self.assertRaisesRegex(TidegateError, "queue-full"):
                        tg.produce(self.name, 1)

        run(write())

    def test_cancelled_tasks_write_each_record_once(self):
        """Each round cancels the sender one step later, on a new event loop."""
        tg = AsyncTidegate(URL)

        async def write(steps):
            tg.produce(self.name, steps)
            for _ in range(steps):
                await asyncio.sleep(0)

        for steps in range(30):
            asyncio.run(write(steps))
        run(tg.close())
        self.assertEqual(self.stored(), list(range(30)))

    def test_the_records_of_a_stopped_loop_fail(self):
        tg = AsyncTidegate(URL)

        async def write():
            tg.produce(self.name, 0)

        async def go_on():
            with self.assertRaisesRegex(TidegateError, "event loop stopped"):
                await tg.flush()
            await tg.produce(self.name, 1)

        with asyncio.Runner() as stopped:
            stopped.run(write())
            run(go_on())
        self.assertEqual(self.stored()[-1], 1)

    def test_an_exit_reports_unwritten_and_failed_records(self):
        errors = self.finish(self.start("""
            import asyncio, tidegate
            async def write(topic):
                tidegate.AsyncTidegate(URL).produce(topic, 0)
            asyncio.run(write("missing"))
            asyncio.new_event_loop().run_until_complete(write(NAME))
        """))
        self.assertRegex(errors, r"(?s)topic-not-found.*1 record\(s\) may be lost")

    def test_a_child_process_writes_its_own_records(self):
        self.finish(self.start("""
            import multiprocessing, os, sys, tidegate
            tg = tidegate.Tidegate(URL)
            def write(value):
                tg.produce(NAME, value)
            if __name__ == "__main__":
                tg.produce(NAME, "connected").result()
                write("buffered")
                if (child := os.fork()) == 0:
                    write("os.fork")
                    sys.exit()
                assert os.waitpid(child, 0)[1] == 0
                for method in ["fork", "forkserver"]:
                    child = multiprocessing.get_context(method).Process(target=write, args=[method])
                    child.start()
                    child.join()
                write("parent")
        """))
        self.assertCountEqual(self.stored(), ["connected", "buffered", "os.fork", "fork", "forkserver", "parent"])

    def test_a_client_that_a_child_process_has_created_is_flushed(self):
        self.finish(self.start("""
            import multiprocessing, tidegate
            child = multiprocessing.get_context("fork").Process(target=lambda: tidegate.Tidegate(URL).produce(NAME, 0))
            child.start()
            child.join()
        """))
        self.assertEqual(self.stored(), [0])

    def test_a_child_process_does_not_wait_for_the_records_of_its_parent(self):
        self.finish(self.start("""
            import asyncio, os, signal, sys, threading, tidegate, unittest
            tg = tidegate.Tidegate(URL)
            written = tg.produce(NAME, "written")
            written.result()
            # Block the client's thread, so that the next record is still pending at the fork.
            has_forked = threading.Event()
            tg._background().loop.call_soon_threadsafe(has_forked.wait)
            pending = tg.produce(NAME, "pending")
            async def wait(delivery):
                return await delivery
            if (child := os.fork()) == 0:
                signal.alarm(20)
                for result in [lambda it: it.result(), lambda it: asyncio.run(wait(it))]:
                    assert result(written)["offset"] == 0
                    with unittest.TestCase().assertRaisesRegex(tidegate.TidegateError, "parent process") as raised:
                        result(pending)
                    assert raised.exception.may_have_effect
                sys.exit()
            has_forked.set()
            assert (status := os.waitpid(child, 0)[1]) == 0, status
            assert pending.result()["offset"] == 1
        """))
        self.assertEqual(self.stored(), ["written", "pending"])

    def test_gevent_sees_no_event_loop(self):
        self.tg.api.ensure_queue(self.name, {"topics": [self.name], "filter": "value == 0"})
        self.finish(self.start("""
            from gevent import monkey; monkey.patch_all()
            import asyncio, tidegate
            tg, other = tidegate.Tidegate(URL), tidegate.Tidegate(URL)
            tg.produce(NAME, 0).result()
            assert asyncio._get_running_loop() is None
            tg.work(NAME, lambda _: other.produce(NAME, str(asyncio._get_running_loop())), idle_timeout=1)
        """))
        self.assertEqual(self.stored(), [0, "None"])

    def test_a_child_process_does_not_run_the_greenlets_of_the_client(self):
        self.finish(self.start("""
            from gevent import monkey; monkey.patch_all()
            import os, sys, tidegate
            tg = tidegate.Tidegate(URL)
            tg.produce(NAME, "connected").result()
            tg.produce(NAME, "buffered")
            if (child := os.fork()) == 0:
                tg.produce(NAME, "child").result()
                sys.exit()
            assert os.waitpid(child, 0)[1] == 0
            tg.produce(NAME, "parent")
        """))
        self.assertCountEqual(self.stored(), ["connected", "buffered", "child", "parent"])

    def pause_during_a_request(self, seconds, is_response_lost):
        """Writes a record, and moves the clocks forward before its response arrives. A second record waits."""

        async def write():
            tg = AsyncTidegate(URL)
            http = tg._transport._resources().http
            send = http.send

            async def pause(request, **options):
                http.send = send
                response = await send(request, **options)
                tg.produce(self.name, 1)
                for name, clock in [("monotonic", time.monotonic), ("time", time.time)]:
                    self.enterContext(mock.patch(f"time.{name}", lambda clock=clock: clock() + seconds))
                await asyncio.sleep(0.01)
                if is_response_lost:
                    raise httpx.ReadError("the connection was closed")
                return response

            http.send = pause
            tg.produce(self.name, 0)
            await tg.flush()
            await tg.close()

        asyncio.run(write())

    def test_a_pause_does_not_count_towards_the_timeout(self):
        self.pause_during_a_request(200, is_response_lost=True)
        self.assertEqual(self.stored(), [0, 1])

    def test_a_response_is_read_after_a_long_pause(self):
        self.pause_during_a_request(3_600, is_response_lost=False)
        self.assertEqual(self.stored(), [0, 1])

    def test_a_request_is_not_retried_after_its_key_may_have_expired(self):
        with self.assertRaises(TidegateError) as raised:
            self.pause_during_a_request(3_600, is_response_lost=True)
        self.assertTrue(raised.exception.may_have_effect)


class Jobs(Fixture):
    """The queue has one job, which becomes a dead letter at its first failure."""

    def setUp(self):
        super().setUp()
        self.tg.produce(self.name, 0).result()
        self.tg.api.ensure_queue(self.name, {"topics": [self.name], "max_deliveries": 1, "lease_ms": 600_000})

    def status(self):
        return self.tg.api.get_queue(self.name)["status"]

    def assert_acknowledged(self, count=1):
        self.assertEqual(self.status()["totals"]["acknowledged"], count)

    def assert_released(self):
        received = self.tg.api.receive_records(self.name, {"max_wait_ms": 0})
        self.assertEqual([job["delivery"] for job in received["records"]], [1])

    def test_a_failed_result_fails_only_its_job(self):
        self.tg.produce(self.name, 1).result()
        both_run = threading.Barrier(2)

        def handle(job):
            both_run.wait(SECONDS_MAX)
            if job.value == 0:
                return self.tg.produce("missing", 0)
            while self.status()["leased"] == 2:
                time.sleep(0.01)

        self.tg.work(self.name, handle, concurrency=2, idle_timeout=1)
        self.assert_acknowledged()

    def test_a_failed_result_from_another_thread_fails_the_job(self):
        def handle(_):
            thread = threading.Thread(target=self.tg.produce, args=["missing", 0])
            thread.start()
            thread.join()

        self.tg.work(self.name, handle, idle_timeout=1)
        self.assert_acknowledged(0)
        self.assertEqual(next(self.tg.follow(f"{self.name}.dlq", start="earliest")).value, 0)

    def test_a_stop_releases_the_jobs_of_an_unread_response(self):
        async def work():
            tg = AsyncTidegate(URL)
            send = tg._transport.send
            is_leased = asyncio.Event()

            async def hold_jobs(call):
                response = await send(call)
                if response.get("records") and not is_leased.is_set():
                    is_leased.set()
                    await asyncio.Future()
                return response

            tg._transport.send = hold_jobs
            worker = asyncio.create_task(tg.work(self.name, self.fail))
            await is_leased.wait()
            worker.cancel()
            await asyncio.wait([worker])

        run(work())
        self.assert_released()

    def cancel_all_tasks(self, handle):
        """Cancels all tasks as soon as the handler has started."""

        async def work():
            tg = AsyncTidegate(URL)
            has_started = asyncio.Event()
            worker = asyncio.create_task(tg.work(self.name, lambda _: has_started.set() or handle(tg)))
            await has_started.wait()
            await cancel_other_tasks()
            self.assertTrue(worker.cancelled())

        asyncio.run(work())

    def test_a_cancelled_handler_releases_its_job(self):
        self.cancel_all_tasks(lambda _: asyncio.Future())
        self.assert_released()

    def test_a_second_cancellation_releases_the_job(self):
        async def work():
            has_started = asyncio.Event()
            tg = AsyncTidegate(URL)
            worker = asyncio.create_task(tg.work(self.name, lambda _: has_started.set() or asyncio.Future()))
            await has_started.wait()
            worker.cancel()
            await asyncio.wait([worker], timeout=0.01)

        asyncio.run(work())
        self.assert_released()

    def test_a_finished_job_is_acknowledged_despite_cancellation(self):
        async def handle(tg):
            tg.produce(f"{self.name}.dlq", "a result")

        self.cancel_all_tasks(handle)
        self.assert_acknowledged()

    def test_a_cancelled_acknowledgement_is_sent_again(self):
        async def work():
            tg = AsyncTidegate(URL)
            send = tg._transport.send
            is_held = asyncio.Event()

            async def hold_acknowledgement(call):
                if "ack" in (call.body or {}) and not is_held.is_set():
                    is_held.set()
                    await asyncio.Future()
                return await send(call)

            tg._transport.send = hold_acknowledgement
            worker = asyncio.create_task(tg.work(self.name, lambda _: asyncio.sleep(0)))
            await is_held.wait()
            await cancel_other_tasks()
            self.assertTrue(worker.cancelled())

        asyncio.run(work())
        self.assert_acknowledged()

    def test_a_job_that_is_cancelled_before_it_starts_is_released(self):
        async def work():
            tg = AsyncTidegate(URL)
            send = tg._transport.send
            is_leased = asyncio.Event()

            async def report_jobs(call):
                response = await send(call)
                if response.get("records"):
                    # This wakes the main task before the worker creates the job's task.
                    is_leased.set()
                return response

            tg._transport.send = report_jobs
            worker = asyncio.create_task(tg.work(self.name, self.fail))
            await is_leased.wait()
            await cancel_other_tasks()
            self.assertTrue(worker.cancelled())

        asyncio.run(work())
        self.assert_released()

    def test_close_waits_for_the_handlers(self):
        async def work():
            tg = AsyncTidegate(URL)
            closing = asyncio.Future()

            async def handle(_):
                with self.assertRaisesRegex(RuntimeError, "a handler cannot close"):
                    await tg.close()
                closing.set_result(asyncio.create_task(tg.close()))
                await tg.api.get_topic(self.name)

            worker = asyncio.create_task(tg.work(self.name, handle))
            await (await closing)
            self.assert_acknowledged()
            await worker

        run(work())

    def test_sigterm_lets_the_handler_finish(self):
        self.stop_with_sigterm("")

    def test_sigterm_does_not_interrupt_a_greenlet(self):
        self.stop_with_sigterm("from gevent import monkey; monkey.patch_all()")

    def stop_with_sigterm(self, prelude):
        child = self.start(f"""
            {prelude}
            import sys, tidegate
            tidegate.Tidegate(URL).work(NAME, lambda _: (print(flush=True), sys.stdin.read()))
        """)
        child.stdout.readline()
        child.send_signal(signal.SIGTERM)
        self.finish(child, 128 + signal.SIGTERM)
        self.assert_acknowledged()

    def interrupt_a_worker(self, prelude=""):
        """Presses Ctrl-C while a handler waits for the end of input. Returns when the worker has begun to stop."""
        child = self.start(textwrap.dedent(prelude) + textwrap.dedent("""
            import os, signal, tidegate
            from tidegate._worker import Worker
            stop = Worker._stop
            Worker._stop = lambda worker: print(flush=True) or stop(worker)
            signal.signal(signal.SIGINT, signal.default_int_handler)
            # If a signal arrives just before Python blocks on a lock, it is handled only when another one arrives.
            signal.signal(signal.SIGALRM, lambda *_: None)
            signal.setitimer(signal.ITIMER_REAL, 0.05, 0.05)
            try:
                tidegate.Tidegate(URL).work(NAME, lambda _: (print(flush=True), os.read(0, 1)))
            finally:
                signal.setitimer(signal.ITIMER_REAL, 0)
        """))
        child.stdout.readline()
        child.send_signal(signal.SIGINT)
        child.stdout.readline()
        return child

    def test_ctrl_c_lets_the_handler_finish(self):
        self.finish(self.interrupt_a_worker(), -signal.SIGINT)
        self.assert_acknowledged()

    def test_a_second_ctrl_c_does_not_wait_for_the_handler(self):
        self.interrupt_again(self.interrupt_a_worker())

    def test_a_second_ctrl_c_may_arrive_while_the_first_is_handled(self):
        self.interrupt_again(self.interrupt_a_worker("""
            import sys, threading
            from tidegate._background import Background
            schedule = Background._schedule
            def hold_cancellation(background, callback):
                if not isinstance(sys.exception(), KeyboardInterrupt):
                    return schedule(background, callback)
                Background._schedule = schedule
                schedule(background, callback)
                threading.Event().wait()
            Background._schedule = hold_cancellation
        """))

    def interrupt_again(self, child):
        child.send_signal(signal.SIGINT)
        self.assertEqual(child.wait(SECONDS_MAX), -signal.SIGINT)
        # The job is not released, because its handler was still running.
        self.assertEqual(self.status()["leased"], 1)

    def test_a_worker_outlasts_the_main_thread(self):
        self.tg.produce(self.name, 1).result()
        self.finish(self.start("""
            import threading, tidegate
            tg = tidegate.Tidegate(URL)
            has_started = threading.Event()
            def handle(_):
                has_started.set()
                threading.main_thread().join()
            threading.Thread(target=lambda: tg.work(NAME, handle, idle_timeout=1)).start()
            has_started.wait()
        """))
        self.assert_acknowledged(2)

    def test_an_exit_lets_the_handler_of_a_daemon_thread_finish(self):
        self.finish(self.start("""
            import atexit, threading, tidegate
            tg = tidegate.Tidegate(URL)
            has_started, is_exiting = threading.Event(), threading.Event()
            atexit.register(is_exiting.set)
            def handle(_):
                has_started.set()
                is_exiting.wait()
                tg.api.get_topic(NAME)
            threading.Thread(target=tg.work, args=[NAME, handle], daemon=True).start()
            has_started.wait()
        """))
        self.assert_acknowledged()


# Several tests leave connections open on purpose.
unittest.main(warnings="ignore")
