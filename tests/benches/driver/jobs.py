"""Jobs, their order, and their saved results."""

import enum
import json
from typing import Callable, NamedTuple


class Stage(enum.IntEnum):
    """The order of running. The jobs for the project's goals come first, and jobs that share servers are adjacent."""

    THREE_NODES = enum.auto()
    SCALE = enum.auto()
    ONE_NODE = enum.auto()
    OTHER_ONE_NODE = enum.auto()
    OTHER = enum.auto()

    @classmethod
    def of(cls, nodes):
        return {1: cls.ONE_NODE, 3: cls.THREE_NODES}[nodes]

    @property
    def nodes(self):
        """The size of the shared clusters. It is 0 if the jobs start their own servers."""
        return {Stage.THREE_NODES: 3, Stage.ONE_NODE: 1, Stage.OTHER_ONE_NODE: 1}.get(self, 0)


class Job(NamedTuple):
    """A measurement that is saved, and fails, as a whole. It is usually one row of a table."""

    name: str
    stage: Stage
    # Takes a `rounds.Run`, and returns figures that can be saved as JSON.
    measure: Callable
    # Within a stage, jobs with many partitions come last, because their topics stay on the shared servers.
    partitions: int = 1


class Results:
    """The jobs that were run with one set of programs and options. Each job is saved as soon as it ends."""

    def __init__(self, path):
        self.path = path
        saved = json.loads(path.read_text()) if path.exists() else {}
        # The commit, the machine and the options.
        self.facts = saved.get("facts", {})
        # By suite, and then by job.
        self.figures = saved.get("figures", {})

    def of(self, suite):
        return self.figures.setdefault(suite, {})

    def save(self):
        self.path.parent.mkdir(parents=True, exist_ok=True)
        draft = self.path.with_suffix(".new")
        draft.write_text(json.dumps({"facts": self.facts, "figures": self.figures}, indent=1))
        draft.replace(self.path)


def run_all(jobs, results, perform):
    """Performs pairs of a suite's name and a job in order. Returns the errors; a failure does not stop later jobs."""
    errors = []
    for suite, job in sorted(jobs, key=lambda pair: (pair[1].stage, pair[1].partitions)):
        # If a repeated job fails, its old figures must not be published.
        results.of(suite).pop(job.name, None)
        try:
            results.of(suite)[job.name] = perform(suite, job)
        except (Exception, SystemExit) as error:
            errors.append(f"{suite}: {job.name}: {error}")
        results.save()
    return errors
