#!/usr/bin/env python3
"""Compares the JSON scanner with serde_json, and both with a whole produce request. Needs valgrind.

Usage: api/fuzz/compare/run.py target/local/tidegate
"""
import contextlib, http.client, json, pathlib, random, re, socket, statistics, subprocess, sys, tempfile, time

CRATE = pathlib.Path(__file__).resolve().parent.parent
COMPARE = CRATE / "target/release/compare"
READERS = ["scanner", "serde"]
WORDS = "the request to payment service failed after three attempts with timeout while reading from upstream".split()


def words(count):
    return " ".join(random.choices(WORDS, k=count))


def click(n):
    user = {"id": random.randrange(10**6), "country": "DE"}
    return {"time": f"2026-11-21T07:00:00.{n:03}Z", "user": user, "event": words(1), "path": f"/products/{n}", "ms": n * 7}


def order(n):
    item = lambda: {"sku": f"A-{random.randrange(10**6)}", "name": words(4), "quantity": 2, "price": 19.99, "gift": False}
    return click(n) | {"id": f"{random.getrandbits(128):x}", "items": [item() for _ in range(8)], "note": words(10)}


def log_line(n):
    return {"time": f"2026-11-21T07:00:00.{n:03}Z", "level": "warn", "host": f"web-{n}", "message": words(40)}


def long_text(n):
    return {"id": n, "text": words(200)[:1000]}


def run(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def callgrind(out):
    return ["valgrind", "--tool=callgrind", f"--callgrind-out-file={out}"]


def instructions(out):
    return int(re.search(r"^totals: (\d+)", out.read_text(), re.M)[1])


@contextlib.contextmanager
def node(*wrapper):
    """Yields the process id of a node with one topic, and a function that produces a body many times."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    connection = http.client.HTTPConnection(address)

    def send(method, path, body):
        connection.request(method, path, body, {"content-type": "application/json"})
        response = connection.getresponse()
        response.read()
        return response.status < 300

    def produce(body, count):
        assert all(send("POST", "/v1/topics/t/records", body) for _ in range(count))

    with tempfile.TemporaryDirectory() as data:
        command = [*wrapper, sys.argv[1], "serve", "--data-dir", data, "--listen", address]
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            while process.poll() is None:
                with contextlib.suppress(ConnectionError):
                    if send("PUT", "/v1/topics/t", '{"partitions":1}'):
                        break
                connection.close()
                time.sleep(0.2)
            yield process.pid, produce
        finally:
            process.kill()
            process.wait()


def processor_micros(pid):
    threads = pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1000


def measure(work):
    files = []
    for value in [click, log_line, order, long_text]:
        records = [{"key": f"user-{random.randrange(10**6)}", "value": value(n)} for n in range(100)]
        files.append(work / value.__name__)
        files[-1].write_text(json.dumps({"records": records}, separators=(",", ":")))

    for file in files:
        print(file.name, "body:", file.stat().st_size, "bytes")
        rounds = [[float(run(COMPARE, reader, file, "1000")) for reader in READERS] for _ in range(9)]
        for reader, times in zip(READERS, zip(*rounds)):
            for count in ["0", "10"]:
                run(*callgrind(work / count), COMPARE, reader, file, count)
            each = (instructions(work / "10") - instructions(work / "0")) // 10
            print(file.name, f"{reader}: {each} instructions, {statistics.median(times)} µs ({min(times)} to {max(times)})")

    with node() as (pid, produce):
        for file in files:
            produce(file.read_bytes(), 100)
            before = processor_micros(pid)
            produce(file.read_bytes(), 1000)
            print(file.name, f"request: {(processor_micros(pid) - before) / 1000:.0f} µs of processor time")

    with node(*callgrind(work / "node")) as (pid, produce):
        for number, file in enumerate(files, 1):
            produce(file.read_bytes(), 10)
            run("callgrind_control", "--zero", str(pid))
            produce(file.read_bytes(), 200)
            run("callgrind_control", "--dump", str(pid))
            print(file.name, "request:", instructions(work / f"node.{number}") // 200, "instructions")


random.seed(1)
subprocess.run("cargo build --quiet --release --no-default-features --bin compare".split(), cwd=CRATE, check=True)
with tempfile.TemporaryDirectory() as folder:
    measure(pathlib.Path(folder))
