"""The tests of librdkafka that need a broker. Those with a consumer run with both group protocols."""

import collections
import functools
import os
import re
import subprocess

import tools
from jobs import FAILED, PASSED, SKIPPED, Job, execute, install

# Most tests wait for most of their time.
PARALLEL = 16
MEASURES_TIME = True
# A test ends at its first failure, so these long ones run part by part.
SPLIT = ["0081", "0103", "0113", "0172", "0177", "0179"]
# They start many JVMs, and are not about groups.
CLASSIC_ONLY = ["0052", "0077", "0098"]
CONSUMER = r"subscribe|commit|test_consume_msgs_easy"


def declared_tests(folder):
    """The names of the tests by number and scenario, which is how the runner selects them."""
    table = (folder / "test.c").read_text().split("struct test tests[] = {")[1].split("{NULL}")[0]
    tests = collections.defaultdict(list)
    for entry in table.split("_TEST(")[1:]:
        name = entry.split(",")[0].strip()
        if not re.search("TEST_F_(LOCAL|MANUAL)", entry) and not name.endswith("_mock"):
            tests[name[:4], "noautocreate" if "noautocreate" in entry else "default"].append(name)
    return tests


def parts_of(source):
    """The functions that the runner can select."""
    functions = re.findall(r"^(?:static )?(?:void )?(\w+)\([^;{]*\{\n(.*?)^\}", source, re.M | re.S)
    of_local_test = "".join(re.findall(r"^int main_\w+_local\(.*?^\}", source, re.M | re.S))
    return [name for name, body in functions if "SUB_TEST" in body and f" {name}(" not in of_local_test]


def run(folder, environment, name, tests, target, log):
    config = log.with_suffix(".conf")
    config.write_text(f"bootstrap.servers={target.bootstrap}\ntest.timeout.multiplier=3\n")
    environment = environment | {"RDKAFKA_TEST_CONF": str(config), "BROKERS": target.bootstrap}
    is_ok, output = execute(["./test-runner", "-L", "-p1"], log, 900, environment, folder)

    states = dict(re.findall(r"= Test (\w+) (\w+) =", output))
    results = {test: {"PASSED": PASSED, "SKIPPED": SKIPPED}.get(states.get(test), FAILED) for test in tests}
    if not is_ok and FAILED not in results.values():
        return {name: FAILED}
    if part := environment.get("SUBTESTS"):
        result = results[tests[0]]
        return {name: SKIPPED if result == PASSED and not re.search(rf"\[ {part}.*: PASS", output) else result}
    return {name.replace(tests[0], test): result for test, result in results.items()}


def label(scenario, protocol, part):
    # It makes all topics compacted for a moment.
    if part == "do_test_IncrementalAlterConfigs":
        return part
    # Some tests have fixed names of groups, or patterns that match the topics of their other run.
    return protocol if scenario == "default" else ""


def jobs():
    folder = install("librdkafka") / "tests"
    common = {"KAFKA_PATH": str(tools.distribution()), "LD_LIBRARY_PATH": "../src:../src-cpp"}
    common["TEST_KAFKA_VERSION"] = "4.4.0"
    subprocess.run(["make", "-s", "java"], cwd=folder, env=os.environ | common, check=True)

    # The longest tests have high numbers, and start first.
    for (number, scenario), tests in reversed(declared_tests(folder).items()):
        source = "".join(path.read_text() for path in folder.glob(f"{number}-*.c*"))
        settings = {"num.partitions": 4, "auto.create.topics.enable": str(scenario == "default").lower()}
        # Some tests expect two members to join in one rebalance.
        settings["group.initial.rebalance.delay.ms"] = 3000
        has_groups = re.search(CONSUMER, source) and "share_consumer" not in tests[0] and number not in CLASSIC_ONLY
        for protocol in ["classic", "consumer"] if has_groups else ["classic"]:
            chosen = common | {"TESTS": number, "TEST_SCENARIO": scenario, "TEST_CONSUMER_GROUP_PROTOCOL": protocol}
            for part in parts_of(source) if number in SPLIT else [None]:
                name = f"{protocol}/{number}/{part}" if part else f"{protocol}/{tests[0]}"
                environment = chosen | ({"SUBTESTS": f"{part}:"} if part else {})
                run_it = functools.partial(run, folder, environment, name, tests)
                yield Job(name, run_it, settings, label(scenario, protocol, part))
