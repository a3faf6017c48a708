"""What each client must do. A case takes a client and an `Api`, and uses topics with the client's name."""

import base64
import struct
import urllib.request

from drivers import BEARER, CODECS
from over_http import until

PASSWORD = "the password of a test"
NOT_OFFERED = "-"


def encode(data):
    return None if data is None else base64.b64encode(data).decode()


def record(key, value, millisecond=0, **headers):
    headers = [{"name": name, "value": encode(data)} for name, data in headers.items()]
    timestamp = 1_700_000_000_000 + millisecond
    return {"key": encode(key), "value": encode(value), "headers": headers, "timestamp": timestamp}


def samples(label):
    """Records of each kind, which are worth compressing."""
    return [
        record(b"json", b'{"label":"%s"}' % (label.encode() * 200), 5),
        record(None, "no key, 没有键".encode() * 50, 0),
        record(b"gone", None, 7, why=b"deleted " * 50),
        record(b"\xff\x00", bytes(range(256)) * 4, 3, binary=b"\xfe\x00", text=b"1"),
    ]


def to_http(record):
    headers = [{"name": header["name"], "base64": header["value"]} for header in record["headers"]]
    key = {} if record["key"] is None else {"key_base64": record["key"]}
    value = {"tombstone": True} if record["value"] is None else {"base64": record["value"]}
    return key | value | {"headers": headers, "timestamp": record["timestamp"]}


def from_http(record):
    def either(fields, text, binary):
        return encode(fields[text].encode()) if text in fields else fields.get(binary)

    headers = [{"name": it["name"], "value": either(it, "value", "base64")} for it in record.get("headers", [])]
    contents = {"key": either(record, "key", "key_base64"), "value": record.get("base64"), "headers": headers}
    return contents | {"offset": record["offset"], "timestamp": record["timestamp"]}


def numbered(records, first=0):
    return [record | {"offset": offset} for offset, record in enumerate(records, first)]


def same(actual, expected):
    for got, wanted in zip(actual, expected):
        assert got == wanted, {name: (got[name], wanted[name]) for name in wanted if got[name] != wanted[name]}
    assert len(actual) == len(expected), f"{len(actual)} records in place of {len(expected)}"


def end_of(api, topic):
    return api.get(f"topics/{topic}/partitions/0/offsets")["latest_offset"]


def configure(api, topic, config):
    """Changes configs through the leader, so that they apply to the next write."""
    api.nodes[api.partitions(topic)[0]["leader"] - 1].call("PATCH", f"/v1/topics/{topic}", {"config": config})


def stored_codec(api, topic, offset):
    url = f"{api.node().url}/v1/topics/{topic}/partitions/0/batches?offset={offset}"
    with urllib.request.urlopen(url, timeout=60) as answer:
        (attributes,) = struct.unpack_from(">h", answer.read(), 21)
    return CODECS[attributes & 7]


def http_writes(api, topic, records):
    """Returns the records with their offsets."""
    return numbered(records, api.write(topic, [to_http(record) for record in records])[0]["offset"])


def client_writes(client, api, topic, records, **settings):
    """Checks that HTTP reads what the client writes. Returns the records with their offsets."""
    first = end_of(api, topic)
    client.write(api, topic, records, **settings)
    # Some clients do not wait for the replicas.
    until("the client's records", lambda: end_of(api, topic) >= first + len(records))
    same([from_http(record) for record in api.read(topic, offset=first)], numbered(records, first))
    return numbered(records, first)


def client_reads(client, api, topic, expected, **settings):
    same(client.read(api, topic, len(expected), **settings), expected)


def round_trip(client, api, topic, **settings):
    """Both sides write and read. A group must have read all earlier records."""
    written = client_writes(client, api, topic, samples("client"), **settings)
    client_reads(client, api, topic, written + http_writes(api, topic, samples("http")), **settings)


def write(client, api):
    """HTTP reads what the client writes by default and in each codec."""
    topic = api.create(f"{client.name}.write")
    for codec in [None, *client.codecs]:
        written = client_writes(client, api, topic, samples(str(codec)), codec=codec)
        assert codec in (None, stored_codec(api, topic, written[0]["offset"])), f"not stored with {codec}"
        client.close()


def read(client, api):
    """The client reads what HTTP writes in each encoding and codec. HTTP sees the offset of its group."""
    topic = api.create(f"{client.name}.read")
    expected = numbered([record(b"k", b'{"a": 1}'), record(b"k", b"text")])
    for value in [{"value": {"a": 1}}, {"text": "text"}]:
        api.write(topic, [value | {"key": "k", "timestamp": expected[0]["timestamp"]}])

    for codec in ["uncompressed", *client.codecs]:
        configure(api, topic, {"compression.type": codec})
        expected += http_writes(api, topic, samples(codec))
        assert stored_codec(api, topic, expected[-1]["offset"]) == codec, f"not stored with {codec}"
    client_reads(client, api, topic, expected)

    if client.has_groups:
        client.close()
        offsets = api.get(f"groups/{topic}/offsets")["offsets"]
        assert [offset["next_offset"] for offset in offsets] == [len(expected)], offsets


def keys(client, api):
    """Keys have the same partitions as with HTTP: by default, or with the setting in the guide."""
    if not client.keys:
        return NOT_OFFERED

    records = [record(b"order-%d" % number, b"v") for number in range(30)]
    for murmur in [False] if client.keys == "same" else [False, True]:
        topic = api.create(f"{client.name}.keys.{murmur}", partitions=3)
        http_writes(api, topic, records)
        client.write(api, topic, records, murmur=murmur)
        until("all records", lambda: sum(it["latest_offset"] for it in api.partitions(topic)) == 2 * len(records))
        client.close()

        places = {(from_http(it)["key"], partition) for partition in range(3) for it in api.read(topic, partition)}
        assert (len(places) == len(records)) == (murmur or client.keys == "same"), places


def transactions(client, api):
    """The client reads committed transactions. It hides aborted ones by default, or with read_committed."""
    if not client.transactions:
        return NOT_OFFERED

    topic = api.create(f"{client.name}.transactions")
    written = []
    for end, body in [("commit", {"steps": 1}), ("abort", None), ("commit", {"steps": 1})]:
        path = "transactions/" + until("a begin", lambda: api.call("POST", "transactions", {}))["transaction_id"]
        part = {"topic": topic, "records": [to_http(record) for record in samples(end)]}
        (produced,) = api.call("PUT", f"{path}/steps/0", {"produce": [part]})["produced"]
        written.append(numbered(samples(end), produced["results"][0]["offset"]))
        api.call("POST", f"{path}/{end}", body)

    first, aborted, last = written
    if client.transactions == "shows aborted":
        client_reads(client, api, topic, first + aborted + last, group=f"{topic}.all")
        client.close()
    client_reads(client, api, topic, first + last, committed=client.transactions == "shows aborted")


def compaction(client, api):
    """Both sides read the latest record of each key, from batches of both sides and of each codec."""
    topic = api.create(f"{client.name}.compaction")
    written = []
    for codec in [None, *client.codecs]:
        for side in ["client", "http"]:
            label = f"{side} {codec}".encode()
            records = [record(b"state", label * 50), record(b"gone", None), record(label, label * 50, side=label)]
            if side == "http":
                written += http_writes(api, topic, records)
            else:
                written += client_writes(client, api, topic, records, codec=codec)
        client.close()

    configure(api, topic, {"cleanup.policy": "compact", "max.compaction.lag.ms": "1"})
    written += http_writes(api, topic, [record(b"last", b"begins a new segment")])
    latest = {record["key"]: record for record in written}
    expected = [record for record in written if latest[record["key"]] is record]

    # Each replica is compacted by itself, and followers answer HTTP too.
    path = f"/v1/topics/{topic}/partitions/0/records?offset=0"
    until("compaction", lambda: all(len(node.call("GET", path)["records"]) <= len(expected) for node in api.nodes))
    same([from_http(record) for record in api.read(topic)], expected)
    client_reads(client, api, topic, expected)


def same_name(client, api):
    """An open consumer reads all of a topic that was deleted and created again, if it checks leader epochs."""
    if not client.checks_epochs:
        return NOT_OFFERED

    topic = api.create(f"{client.name}.same-name")
    client_reads(client, api, topic, http_writes(api, topic, samples("old")))
    api.call("DELETE", f"topics/{topic}")
    api.create(topic)
    client_reads(client, api, topic, http_writes(api, topic, 2 * samples("new")))


def restore(client, api, original):
    """On a cluster from a backup, the client reads the topics of earlier cases, and its group goes on."""
    for case in ["compaction", "write"]:
        topic = f"{client.name}.{case}"
        client.close()
        client_reads(client, api, topic, [from_http(record) for record in original.read(topic)], group=f"{topic}.new")

    if client.has_groups:
        client.close()
        topic = f"{client.name}.read"
    round_trip(client, api, topic)


def leader(client, api):
    """The producer and the consumer stay open while run.py kills each node in turn."""
    topic = f"{client.name}.leader"
    # By default, kafka-go waits for no answer, so it does not notice that it has written to a dead node.
    settings = {"acknowledged": True} if client.name == "kafka-go" else {}
    expected = client_writes(client, api, topic, samples("client"), **settings)
    expected += http_writes(api, topic, samples("http"))

    # A member that has lost its coordinator can begin again at its last commit.
    while expected:
        for got in client.read(api, topic, len(expected)):
            if got["offset"] >= expected[0]["offset"]:
                same([got], [expected.pop(0)])


def login(client, api, token):
    """With each mechanism, a user that has only the permissions of a producer and a consumer writes and reads."""
    for mechanism in client.mechanisms:
        credential = {"mechanism": mechanism, "user": "app", "secret": token if mechanism == BEARER else PASSWORD}
        round_trip(client, api, api.create(f"app.{client.name}.{mechanism}"), login=credential)
        client.close()
