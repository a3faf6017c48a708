#!/bin/bash
# `make bench WHAT=accounts`: what credentials cost a produce of one record, what 100,000 ACLs cost, and how soon a
# revocation closes sockets. Needs wrk and python3.
# An open node and one with accounts take the load in turn. ROUNDS=20, SECONDS_EACH=1 and ACLS=100000 change it. The
# data is in TMPDIR.
# ONLY=rate measures only the credentials with this text in their name, and no sockets.
set -euo pipefail
command -v wrk >/dev/null || { echo "this bench needs wrk" >&2; exit 1; }
ulimit -n hard
exec python3 - "$1" <<'END'
import base64, http.client, json, os, re, selectors, socket, statistics, subprocess, sys, tempfile, threading, time

binary, port = sys.argv[1], int(os.environ.get("PORT", 18280))
rounds, seconds, acls = (int(os.environ.get(name, value)) for name, value in [("ROUNDS", 20), ("SECONDS_EACH", 1), ("ACLS", 100_000)])
only = os.environ.get("ONLY", "")


class Node:
    def __init__(self, data, port, *arguments):
        self.command = [binary, "serve", "--data-dir", data, "--listen", f"127.0.0.1:{port}", *arguments]
        self.port, self.process, self.authorization = port, None, None

    def start(self):
        """Restarts the node, and returns the seconds until it is ready."""
        self.stop()
        begun = time.monotonic()
        self.process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        while time.monotonic() - begun < 60:
            self.connection = http.client.HTTPConnection("127.0.0.1", self.port)
            try:
                self.call("GET", "/readyz")
                return time.monotonic() - begun
            except OSError:
                time.sleep(0.005)
        sys.exit("the node has not started")

    def stop(self):
        if self.process:
            self.process.terminate()
            self.process.wait()

    def call(self, method, path, body=None, authorization=None):
        authorization = authorization or self.authorization
        self.connection.request(method, path, body and json.dumps(body), {"Authorization": authorization} if authorization else {})
        response = self.connection.getresponse()
        text = response.read()
        if response.status >= 300:
            raise OSError(text)
        return text

    def mebibytes(self):
        return int(re.search(r"VmRSS:\s*(\d+)", open(f"/proc/{self.process.pid}/status").read())[1]) // 1024

    def cpu_seconds(self):
        return sum(map(int, open(f"/proc/{self.process.pid}/stat").read().split()[13:15])) / os.sysconf("SC_CLK_TCK")


def produce(node, script, authorization):
    """Returns the requests in a second, and the node's microseconds for one. Each run has an empty topic."""
    node.call("DELETE", "/v1/topics/app.0"), node.call("PUT", "/v1/topics/app.0", {"partitions": 1})
    header, before = ["-H", f"Authorization: {authorization}"] if authorization else [], node.cpu_seconds()
    command = ["wrk", "-t1", "-c64", f"-d{seconds}", "-s", script, *header, f"http://127.0.0.1:{node.port}/v1/topics/app.0/raw"]
    report = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert "Non-2xx" not in report, report
    count = int(re.search(r"(\d+) requests in", report)[1])
    return float(re.search(r"Requests/sec:\s*([\d.]+)", report)[1]), (node.cpu_seconds() - before) * 1e6 / count


def compare(title, plain, guarded, script, credentials):
    """Each run with a credential has a run on the open node beside it, in alternating order."""
    print(f"\n{title}\n| credential | requests/s: open, with it | ratio: median (quartiles) | µs of the node |\n|---|---|---|---|")
    for name, credential in credentials.items():
        runs = {plain: [], guarded: []}
        for number in range(rounds):
            for node in list(runs)[:: -1 if number % 2 else 1]:
                runs[node].append(produce(node, script, credential if node is guarded else None))
        low, ratio, high = statistics.quantiles(own[0] / base[0] for base, own in zip(*runs.values()))
        (base, base_cpu), (rate, cpu) = (map(statistics.median, zip(*each)) for each in runs.values())
        print(f"| {name} | {base:,.0f}, {rate:,.0f} | {ratio:.2f} ({low:.2f} to {high:.2f}) | {base_cpu:.1f}, {cpu:.1f} |", flush=True)


def add_acls(node):
    """Half of them belong to the measured user, and half to as many other users. Half of each are prefixes."""
    for first in range(0, acls, 1000):
        rule = lambda n: {
            "principal": "User:app" if n % 2 else f"User:u{n}", "operation": "read", "resource_type": "topic",
            "pattern_type": "prefixed" if n % 4 < 2 else "literal", "name": f"app.{n}",
        }
        node.call("PATCH", "/v1/security/acls", {"add": [rule(n) for n in range(first, first + 1000)]})


def median_seconds(times, call):
    def once(number):
        begun = time.perf_counter()
        call(number)
        return time.perf_counter() - begun

    return statistics.median(map(once, range(times)))


def costs(node, key):
    """A list checks each topic, and no check repeats the one before. A super user's list reads no ACL."""
    listing = lambda who: median_seconds(100, lambda _: node.call("GET", "/v1/topics?limit=1000&prefix=app.", None, who))
    rule = lambda n: {"principal": "User:x", "operation": "read", "resource_type": "group", "name": "g"}
    change = median_seconds(50, lambda n: node.call("PATCH", "/v1/security/acls", {"remove" if n % 2 else "add": [rule(n)]}))
    check = (listing(key) - listing(None)) * 1e6 / 100
    return f"{statistics.median(node.start() for _ in range(3)):.2f} s | {node.mebibytes()} MiB | {check:.1f} µs | {change * 1e3:.1f} ms |"


def subscribe(node, token):
    """Opens a WebSocket that follows `app.997` with unlimited credit. The frame's mask is zero."""
    connection = socket.create_connection(("127.0.0.1", node.port))
    upgrade = f"Upgrade: websocket\r\nConnection: upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {'A' * 22}=="
    connection.sendall(f"GET /v1/ws HTTP/1.1\r\nHost: localhost\r\n{upgrade}\r\n\r\n".encode())
    connection.recv(4096)
    subscription = {"op": "subscribe", "sub": 0, "topic": "app.997", "credit": {"records": 10**9, "bytes": 10**12}}
    hello, seen = json.dumps({"op": "hello", "token": token, "subs": [subscription]}).encode(), b""
    connection.sendall(b"\x81\xfe" + len(hello).to_bytes(2, "big") + bytes(4) + hello)
    while b"caught_up" not in seen:
        seen += connection.recv(4096) or sys.exit(seen)
    return connection


def revoke(node, count):
    """Half of the sockets have the revoked token. All get 20 records in a second."""
    mint = lambda _: json.loads(node.call("POST", "/v1/security/tokens", {"name": "bench"}))
    alone, tokens, selector = median_seconds(200, mint), [mint(0), mint(1)], selectors.DefaultSelector()
    sockets = [subscribe(node, tokens[number % 2]["token"]) for number in range(count)]
    beside, received, closed = median_seconds(200, mint), [b""] * count, {}
    for number, connection in enumerate(sockets):
        selector.register(connection, selectors.EVENT_READ, number)

    def act():
        for number in range(60):
            if number == 20:
                closed["sent"] = time.monotonic()
                node.call("DELETE", f"/v1/security/tokens/{tokens[0]['id']}")
            node.call("POST", "/v1/topics/app.997/records", {"records": [{"value": "before" if number < 20 else "after"}]})
            time.sleep(0.05)

    actor = threading.Thread(target=act)
    actor.start()
    while (events := selector.select(1)) or actor.is_alive():
        for key, _ in events:
            received[key.data] += (data := key.fileobj.recv(1 << 16))
            if not data:
                closed[key.data] = time.monotonic()
                selector.unregister(key.fileobj)
    sent, revoked, kept = closed.pop("sent"), received[0::2], received[1::2]
    late, whole = sum(b'"after"' in it for it in revoked), sum((it.count(b'"before"'), it.count(b'"after"')) == (20, 40) for it in kept)
    print(f"| {count:,} | {len(closed)} in {(max(closed.values()) - sent) * 1e3:.0f} ms | {late} | {whole} | {alone * 1e3:.2f} ms, {beside * 1e3:.2f} ms |")
    for connection in sockets:
        connection.close()


with tempfile.TemporaryDirectory() as folder:
    plain, guarded = Node(f"{folder}/open", port), Node(f"{folder}/guarded", port + 1, "--set", "auth.required=true")
    try:
        plain.start(), guarded.start()
        guarded.authorization = "Bearer " + open(f"{folder}/guarded/admin.token").read().strip()
        for node in plain, guarded:
            for number in range(100):
                node.call("PUT", f"/v1/topics/app.{number * 997}", {"partitions": 1})
        guarded.call("PUT", "/v1/security/users/app", {"password": "a password"})
        guarded.call("PATCH", "/v1/security/acls", {"grant": [{"template": "producer", "principal": "User:app", "topic": {"prefix": "app."}}]})
        new = lambda body: "Bearer " + json.loads(guarded.call("POST", "/v1/security/users/app/keys", body))["token"]
        key, scope = new({"name": "bench"}), {"actions": ["write"], "topics": [{"prefix": "app."}]}
        credentials = {
            "API key": key,
            "password": "Basic " + base64.b64encode(b"app:a password").decode(),
            "key with scope and rate": new({"scope": scope, "rate": {"requests_per_second": 10**9, "bytes_in_per_second": 10**12}}),
        }
        few = costs(guarded, key)
        add_acls(guarded)
        print(f"| ACLs | start | memory after it | one check | one change |\n|---|---|---|---|---|\n| 1 | {few}")
        print(f"| {acls:,} | {costs(guarded, key)}")
        if not only:
            print("\n| sockets | closed | of these with a later record | others with all records | minting without and with them |\n|---|---|---|---|---|")
            for count in 1_000, 5_000:
                revoke(guarded, count)
        with open(f"{folder}/load.lua", "w") as script:
            script.write('wrk.method, wrk.body = "POST", string.rep("x", 256)\n')
        plain.start(), guarded.start()
        credentials = {name: credential for name, credential in credentials.items() if only in name}
        compare(f"One record of 256 bytes, 64 connections, {acls:,} ACLs", plain, guarded, script.name, credentials)
    finally:
        plain.stop(), guarded.stop()
END
