"""Runs a job of Flink over real flights on three nodes."""

import os

import flights
import stage


def main(on):
    cluster = on.cluster(3, flights.SETTINGS)
    data = flights.Flights(on, cluster.bootstrap)
    data.create_topics("windows")
    data.replay()
    windows = data.follow("windows", flights.WINDOWS.format("flights"))

    settings = [f"{name}=127.0.0.1" for name in ["rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"]]
    settings.append("parallelism.default=1")
    if address := os.environ.get("FLINK"):
        host, _, port = address.rpartition(":")
        jars = ";".join(jar.as_uri() for it in ["windows", "*kafka*", "jackson*"] for jar in stage.INSTALLED.glob(f"libs/{it}.jar"))
        settings += ["execution.target=remote", f"rest.address={host}", f"rest.port={port}", f"pipeline.jars={jars}"]
    job = on.java("flink", "Windows", cluster.bootstrap, *settings)

    if on.options.check:
        on.until("the first window", windows.read)
        cluster.nodes[0].kill()
        print(f"killed a node at {len(windows.keys):,} windows")

    windows.until_right()
    on.until("the end of the job", job.has_ended)
    assert job.child.returncode == 0 and windows.read() == len(windows.expected)
    print("ok: each window was written once")
    if not on.options.check:
        on.stay()


stage.run(main)
