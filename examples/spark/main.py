"""Runs a job of Spark over real flights on three nodes."""

import os

import flights
import stage

# Spark's own launcher opens these.
PACKAGES = ["java.lang", "java.lang.invoke", "java.net", "java.nio", "java.util", "sun.nio.ch", "sun.util.calendar"]


def main(on):
    cluster = on.cluster(3, flights.SETTINGS)
    data = flights.Flights(on, cluster.bootstrap)
    data.create_topics("windows")
    data.replay()
    windows = data.follow("windows", flights.WINDOWS.format("flights"))

    settings = {
        "spark.master": os.environ.get("SPARK", "local[2]"),
        "spark.jars": ",".join(str(jar) for it in ["*kafka*", "commons-pool2*"] for jar in stage.INSTALLED.glob(f"libs/{it}.jar")),
        "spark.driver.host": "127.0.0.1",
        "spark.ui.enabled": "false",
        "spark.sql.warehouse.dir": on.folder,
    }
    flags = [f"-D{name}={value}" for name, value in settings.items()]
    flags += [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in PACKAGES]
    job = on.java("spark", *flags, os.path.abspath("Windows.java"), cluster.bootstrap, on.folder, cwd=on.folder)

    if on.options.check:
        on.until("the first window", windows.read)
        cluster.nodes[0].kill()
        print(f"killed a node at {len(windows.keys):,} windows")

    windows.until_right()
    on.until("the end of the job", job.has_ended)
    files = f"'{on.folder}/parquet/*.parquet'"
    assert job.child.returncode == 0 and data.query(flights.WINDOWS.format(files)) == windows.expected
    print(f"ok: the same query over {files} has the same result")
    if not on.options.check:
        on.stay()


stage.run(main)
