"""Tests the saved results and the generated documents, without running a benchmark."""

import sys
import tempfile
import unittest
from pathlib import Path
from xml.etree import ElementTree

from . import page, plot
from .jobs import Job, Results, Stage, run_all
from .report import Report, client_cell, ratio

FACTS = {
    "commit": "c0ffee" * 6,
    "is_clean": True,
    "is_full_size": True,
    "baseline": None,
    "machine": "2 cores",
    "date": "2027-01-01",
    "rounds": 5,
}


def report(rows=3):
    report = Report("Write", "Text.")
    report.table("word " * 60, "name", "ratio").extend([["a row", "1.00"]] * rows)
    report.plot("write", "a < b")["a row"] = {"Tidegate": 2.5, "Kafka": None}
    report.headline("writes", "写入", "Kafka", synced=2.5)
    return report


class JobsTest(unittest.TestCase):
    def test_a_failure_or_an_interruption_keeps_the_finished_jobs(self):
        def interrupt():
            raise KeyboardInterrupt

        jobs = [
            ("a", Job("last", Stage.OTHER, interrupt)),
            ("a", Job("good", Stage.ONE_NODE, lambda: 1)),
            ("a", Job("bad", Stage.THREE_NODES, lambda: sys.exit("broken"))),
        ]

        def perform(_, job):
            return job.measure()

        with tempfile.TemporaryDirectory() as folder:
            results = Results(Path(folder) / "results.json")
            results.of("a")["bad"] = "old figures"
            self.assertRaises(KeyboardInterrupt, run_all, jobs, results, perform)
            self.assertEqual(Results(results.path).of("a"), {"good": 1})
            self.assertEqual(run_all(jobs[1:], results, perform), ["a: bad: broken"])


class PageTest(unittest.TestCase):
    def test_the_page_names_its_commit_and_keeps_its_limits(self):
        text = page.render(FACTS, [report(rows=25)] * 6)
        self.assertIn("`c0ffeec0ffee`", text)
        self.assertLessEqual(len(text.splitlines()), 300)
        self.assertLessEqual(max(map(len, text.splitlines())), 120)
        self.assertRaisesRegex(ValueError, "may have 300", page.render, FACTS, [report(rows=300)])

    def test_only_a_full_run_of_a_clean_commit_is_published(self):
        for fact, reason in {"is_clean": "uncommitted changes", "is_full_size": "too few rounds"}.items():
            self.assertRaisesRegex(ValueError, reason, page.render, FACTS | {fact: False}, [report()])

    def test_a_busy_client_is_marked(self):
        self.assertEqual(client_cell([{"client_cores": 0.9}], [{"client_cores": 0.3}], None), "0.90 † / 0.30 / –")

    def test_only_the_text_between_the_markers_changes(self):
        summary = page.summary([report()], "README.zh-CN.md")
        self.assertIn("| 写入 | Kafka | 2.50 | – | – |", summary)
        once = page.splice(f"A\n{page.BEGIN}\nold\n{page.END}\nB\n", summary)
        self.assertEqual(once, f"A\n{page.BEGIN}\n\n{summary}\n\n{page.END}\nB\n")
        self.assertEqual(page.splice(once, summary), once)
        self.assertRaises(ValueError, page.splice, page.END + page.BEGIN, summary)

    def test_a_plot_is_well_formed_and_omits_absent_sides(self):
        texts = list(ElementTree.fromstring(plot.render(report().plots[0])).itertext())
        self.assertIn("a < b", texts)
        self.assertNotIn("■ Kafka", texts)

    def test_ratios_are_taken_within_a_round(self):
        ours = [{"rate": rate} for rate in (2, 30, 8)]
        theirs = [{"rate": rate} for rate in (1, 3, 4)]
        self.assertEqual(ratio(ours, theirs, "rate"), 2)
        self.assertIsNone(ratio(ours, None, "rate"))
