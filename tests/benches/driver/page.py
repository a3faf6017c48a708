"""Turns saved results into docs/BENCHMARKS.md and the tables of the READMEs."""

import textwrap
from statistics import median

from .report import ABSENT, BUSY_CLIENT_CORES

MOST_LINES = 300
BEGIN = "<!-- make bench: begin -->"
END = "<!-- make bench: end -->"
# The head of the summary in each README, in the order of a headline's names.
READMES = {
    "README.md": ["workload", "compared with", "both synced", "neither synced", "each side's default"],
    "README.zh-CN.md": ["负载", "对比对象", "双方同步落盘", "双方均不同步落盘", "各自的默认配置"],
}
INTRODUCTION = """
This page compares Tidegate with Kafka 4.4.0 and other servers. `make bench` generates it from
[the suites](../tests/benches/driver/suites/__init__.py), so do not edit it. `make bench WHAT=write` runs one suite.

All figures for Tidegate come from commit `{commit}`, and were measured on {date}. The machine had {machine}. The
servers and the load generators share these cores and one disk, so ratios are more reliable than absolute figures.

The sides of a comparison take turns for {rounds} rounds of one to a few seconds, so the figures do not show sustained
load. A figure is the median of the rounds. A ratio is Tidegate's figure divided by the other side's figure of the same
round; parentheses contain the least and the greatest ratio. Server CPU time is the total of all nodes until they are
idle again, and excludes the kernel's background writing of unsynced data. A † marks a client that used at least
{busy} cores, and therefore probably limited the throughput; server CPU time is the better comparison in such a row.

Kafka's brokers have a heap of 1 GiB, and stay running between workloads. They are warmed up until their JIT compilers
are nearly idle, or until a time limit. Each suite states how much of their CPU time the compilers still used.

*Synced* means that a write is flushed to disk before it is acknowledged. Tidegate does so by default, and Kafka with
`flush.messages=1`; on both, this applies to every replica. Kafka does not sync by default, and neither does Tidegate
with `durability=replicated`. *Each side's default* compares the rounds of a synced Tidegate and an unsynced Kafka.
"""


def refusal(facts):
    """Returns why results with these facts cannot be published, or `None` if they can."""
    if not facts["is_clean"]:
        return "the run had uncommitted changes"
    if not facts["is_full_size"]:
        return "the run had too few rounds, another scale, or no Kafka"
    return None


def paragraphs(text):
    for paragraph in text.strip().split("\n\n"):
        yield from textwrap.wrap(" ".join(paragraph.split()), 120, break_long_words=False, break_on_hyphens=False)
        yield ""


def table(head, rows):
    def line(cells):
        return f"| {' | '.join(map(str, cells))} |"

    return [line(head), "|---" * len(head) + "|", *map(line, rows)]


def plot_path(plot):
    return f"plots/{plot['name']}.svg"


def section(report, with_plots=True):
    yield from [f"## {report.title}", "", *paragraphs(report.text)]
    for plot in report.plots:
        if with_plots and plot["groups"]:
            yield from [f"![{plot['title']}]({plot_path(plot)})", ""]
    for one in report.tables:
        if one["rows"]:
            yield from [*paragraphs(one["text"]), *table(one["head"], one["rows"]), ""]

    notes = list(dict.fromkeys(report.notes))
    if shares := report.compiler_shares:
        typical, most = (f"{100 * share:.0f} %" for share in (median(shares), max(shares)))
        notes.append(f"JIT compilation took {typical} of Kafka's CPU time in the median row, and at most {most}.")
    if notes:
        yield from paragraphs(" ".join(notes))


def summary(reports, readme):
    language = list(READMES).index(readme)
    rows = [
        [row["names"][language], row["peer"], *(ABSENT if one is None else f"{one:.2f}" for one in row["ratios"])]
        for report in reports
        for row in report.headlines
    ]
    return "\n".join(table(READMES[readme], rows))


def render(facts, reports):
    """Returns the page. Fails if the results cannot be published or the page is too long."""
    if reason := refusal(facts):
        raise ValueError(reason)

    introduction = INTRODUCTION.format_map(facts | {"commit": facts["commit"][:12], "busy": BUSY_CLIENT_CORES})
    if baseline := facts["baseline"]:
        introduction += f"\nThe *earlier build* is {baseline}."

    lines = ["# Benchmarks", "", *paragraphs(introduction), "## Summary", ""]
    lines += ["The table shows throughput ratios. A ratio above 1 means that Tidegate is faster.", ""]
    lines += [*summary(reports, "README.md").splitlines(), ""]
    for report in reports:
        lines += section(report)
    text = "\n".join(lines)
    if (count := len(text.splitlines())) > MOST_LINES:
        raise ValueError(f"the page would have {count} lines, and may have {MOST_LINES}; remove rows or text")
    return text


def splice(document, text):
    """Replaces the text between the markers."""
    before, _, rest = document.partition(BEGIN)
    _, end, after = rest.partition(END)
    if not end:
        raise ValueError(f"the document needs the lines {BEGIN} and {END}, in this order")
    return f"{before}{BEGIN}\n\n{text}\n\n{END}{after}"
