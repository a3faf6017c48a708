"""The scenarios of the Java client in java/."""

import functools
import os
import re
import subprocess
from pathlib import Path

import targets
from jobs import FAILED, HERE, Job, execute

PARALLEL = 3
MEASURES_TIME = False


def run(classes, program, target, log):
    is_ok, output = execute(targets.java(program, target.bootstrap, classpath=classes), log, 900)
    results = {f"{program}/{name}": result for result, name in re.findall(r"^(passed|failed) (\S+)$", output, re.M)}
    return results if is_ok and results else results | {program: FAILED}


def jobs():
    home = Path(os.environ["KAFKA_HOME"])
    classes = home / "suites/classes"
    javac = ["javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", home / "libs/*", "-d", classes]
    subprocess.run([*javac, *HERE.glob("java/*.java")], check=True)
    return [Job(name, functools.partial(run, classes, name)) for name in ["Fleet", "AdminCalls", "MixedGroup"]]
