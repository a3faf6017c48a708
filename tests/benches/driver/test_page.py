"""Tests the generated documents, without running a benchmark."""

import unittest
from xml.etree import ElementTree

from . import page, plot
from .report import Report, ratio


def result(rows=3, is_complete=True, **build):
    report = Report()
    report.table("word " * 60, "name", "ratio").extend([["a row", "1.00"]] * rows)
    report.plot("write", "a < b")["a row"] = {"Tidegate": 2.5, "Kafka": None}
    report.headline("writes", "写入", "Kafka", synced=2.5)
    build = {"commit": "c0ffee" * 6, "is_clean": True, "binary": "b" * 64, "baseline": None, **build}
    facts = {"title": "Write", "text": "Text.", "machine": "2 cores", "date": "2027-01-01", "rounds": 5}
    return {**facts, "build": build, "is_complete": is_complete, **report.as_json()}


class PageTest(unittest.TestCase):
    def test_the_page_names_its_commit_and_keeps_its_limits(self):
        text = page.render({name: result(rows=25) for name in "abcdef"})
        self.assertIn("`c0ffeec0ffee`", text)
        self.assertLessEqual(len(text.splitlines()), 300)
        self.assertLessEqual(max(map(len, text.splitlines())), 120)
        self.assertRaisesRegex(ValueError, "may have 300", page.render, {"a": result(rows=300)})

    def test_only_complete_results_of_one_clean_build_are_published(self):
        for other, reason in [
            (None, "no complete results: b"),
            (result(is_complete=False), "no complete results: b"),
            (result(is_clean=False), "uncommitted changes: b"),
            (result(commit="other"), "differ in their commit"),
            (result(binary="other"), "differ in their binary"),
            (result(baseline="other"), "differ in their baseline"),
        ]:
            with self.subTest(reason):
                self.assertRaisesRegex(ValueError, reason, page.render, {"a": result(), "b": other})

    def test_only_the_text_between_the_markers_changes(self):
        summary = page.summary({"a": result()}, "README.zh-CN.md")
        self.assertIn("| 写入 | Kafka | 2.50 | – | – |", summary)
        once = page.splice(f"A\n{page.BEGIN}\nold\n{page.END}\nB\n", summary)
        self.assertEqual(once, f"A\n{page.BEGIN}\n\n{summary}\n\n{page.END}\nB\n")
        self.assertEqual(page.splice(once, summary), once)
        self.assertRaises(ValueError, page.splice, page.END + page.BEGIN, summary)

    def test_a_plot_is_well_formed_and_omits_absent_sides(self):
        texts = list(ElementTree.fromstring(plot.render(result()["plots"][0])).itertext())
        self.assertIn("a < b", texts)
        self.assertNotIn("■ Kafka", texts)

    def test_ratios_are_taken_within_a_round(self):
        ours = [{"rate": rate} for rate in (2, 30, 8)]
        theirs = [{"rate": rate} for rate in (1, 3, 4)]
        self.assertEqual(ratio(ours, theirs, "rate"), 2)
        self.assertIsNone(ratio(ours, None, "rate"))
