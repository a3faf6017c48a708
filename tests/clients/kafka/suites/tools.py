"""Kafka's command-line tools. tools.txt has the commands and what they must print."""

import functools
import os
import re
import shlex
import tempfile
from pathlib import Path

import targets
from jobs import FAILED, HERE, PASSED, Job, execute

PARALLEL = 2
MEASURES_TIME = False
CLASSES = {
    "acls": "AclCommand",
    "broker-api-versions": "BrokerApiVersionsCommand",
    "client-metrics": "ClientMetricsCommand",
    "cluster": "ClusterTool",
    "configs": "ConfigCommand",
    "console-consumer": "consumer.ConsoleConsumer",
    "console-producer": "ConsoleProducer",
    "consumer-groups": "consumer.group.ConsumerGroupCommand",
    "consumer-perf-test": "ConsumerPerformance",
    "delete-records": "DeleteRecordsCommand",
    "e2e-latency": "EndToEndLatency",
    "features": "FeatureCommand",
    "get-offsets": "GetOffsetShell",
    "groups": "GroupsCommand",
    "leader-election": "LeaderElectionCommand",
    "log-dirs": "LogDirsCommand",
    "metadata-quorum": "MetadataQuorumCommand",
    "producer-perf-test": "ProducerPerformance",
    "reassign-partitions": "reassign.ReassignPartitionsCommand",
    "share-groups": "consumer.group.ShareGroupCommand",
    "streams-application-reset": "StreamsResetter",
    "topics": "TopicCommand",
    "transactions": "TransactionsCommand",
    "verifiable-consumer": "VerifiableConsumer",
    "verifiable-producer": "VerifiableProducer",
}


def distribution():
    """A folder with bin/ and libs/ as in a download of Kafka. The jars come without scripts."""
    folder = Path(os.environ["KAFKA_HOME"]) / "suites/distribution"
    (folder / "bin").mkdir(parents=True, exist_ok=True)
    if not (folder / "libs").exists():
        (folder / "libs").symlink_to("../../libs")

    java = shlex.join(targets.java(classpath=""))
    mains = {name: f"org.apache.kafka.tools.{main}" for name, main in CLASSES.items()} | {"run-class": ""}
    for name, main in mains.items():
        script = folder / f"bin/{os.getpid()}.new"
        script.write_text(f'#!/bin/sh\nexec {java}"$CLASSPATH" {main} "$@"\n')
        script.chmod(0o755)
        script.rename(folder / f"bin/kafka-{name}.sh")
    return folder


def run(path, name, steps, target, log):
    environment = {"PATH": path, "B": f"--bootstrap-server {target.bootstrap}", "NODES": str(len(target.nodes))}
    with tempfile.TemporaryDirectory() as folder:
        for step in steps:
            command, *patterns = step.strip().splitlines()
            is_ok, output = execute(["bash", "-o", "pipefail", "-c", command], log, 180, environment, folder)
            patterns = [pattern.replace("$NODES", environment["NODES"]) for pattern in patterns]
            # Many tools print an exception and exit with 0.
            has_exception = "Exception" in output and not command.startswith("!")
            if not is_ok or has_exception or not all(re.search(pattern, output, re.M) for pattern in patterns):
                return {name: FAILED}
    return {name: PASSED}


def jobs():
    path = f"{distribution()}/bin:{os.environ['PATH']}"
    for section in (HERE / "tools.txt").read_text().replace("\\\n", "").split("\n## ")[1:]:
        name, *steps = section.split("\n$ ")
        yield Job(name, functools.partial(run, path, name, steps))
