"""The tests of franz-go's package kgo, each in a process of its own."""

import functools
import hashlib
import os
import re
import subprocess

import targets
from jobs import FAILED, PASSED, SKIPPED, Job, execute, install

PARALLEL = 6
MEASURES_TIME = True
ADMIN_KEY = "tg_" + hashlib.sha224(b"the key of a test").hexdigest()
PASSWORD = "the password of a test"


def run(program, test, target, log):
    environment = {
        "KGO_SEEDS": target.bootstrap,
        "KGO_TEST_RF": str(len(target.nodes)),
        "KGO_TEST_RECORDS": os.environ.get("RECORDS", "5000"),
    }
    if "SCRAM" in test and not targets.is_kafka(target.name):
        target.nodes[0].call("PUT", f"/v1/security/users/{test}", {"password": PASSWORD}, token=ADMIN_KEY)
        environment |= {"KGO_TEST_SCRAM_SEEDS": target.bootstrap, "KGO_TEST_SCRAM": f"{test}:{PASSWORD}"}

    command = [program, "-test.v", "-test.parallel=4", f"-test.run=^{test}$"]
    if test == "TestGroupSimple":
        # It skips KIP-848 unless an earlier test has asked for the broker's versions.
        command.append("-test.count=2")
    is_ok, output = execute(command, log, 600, environment, program.with_name("source"))
    if not is_ok:
        return {test: FAILED}
    skipped = {name: SKIPPED for name in re.findall(r"--- SKIP: (\S+)", output) if f"--- PASS: {name} " not in output}
    return {test: PASSED if f"--- PASS: {test} " in output else FAILED} | skipped


def jobs():
    program = install("franz-go") / "tests"
    tests = subprocess.check_output([program, "-test.list=^Test"], text=True).split()
    # The longest tests start first.
    tests.sort(key=lambda test: "etl" not in test.lower())

    key_file = program.with_name("admin.token")
    key_file.touch(0o600)
    key_file.write_text(ADMIN_KEY)
    accounts = {"auth.required": "true", "auth.admin.token.file": key_file}
    return [Job(test, functools.partial(run, program, test), accounts if "SCRAM" in test else {}) for test in tests]
