"""Turns saved results into docs/BENCHMARKS.md and the tables of the READMEs."""

import textwrap

from .report import ABSENT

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

All figures for Tidegate come from commit `{commit}`, and were measured on {dates}. The machine had {machine}. The
servers and the load generators share these cores and one disk, so ratios are more reliable than absolute figures.

The sides of a comparison take turns for {rounds} rounds, after a warm-up. A figure is the median of the rounds. A ratio
is Tidegate's figure divided by the other side's figure of the same round; parentheses contain the least and the
greatest ratio. Server CPU time is the total of all nodes, and excludes the kernel's background writing of unsynced
data. Client CPU is in cores: a client that uses about one core, or most of the machine, limits the throughput.

*Synced* means that a write is flushed to disk before it is acknowledged. Tidegate does so by default, and Kafka with
`flush.messages=1`. Kafka does not sync by default, and neither does Tidegate with `durability=replicated`.
"""


def refusal(results):
    """Returns why these results, by suite name, cannot be published, or `None` if they can."""
    if missing := [name for name, result in results.items() if not result or not result["is_complete"]]:
        return f"these suites have no complete results: {', '.join(missing)}"
    builds = {name: result["build"] for name, result in results.items()}
    if changed := [name for name, build in builds.items() if not build["is_clean"]]:
        return f"these suites ran with uncommitted changes: {', '.join(changed)}"
    for field in ("commit", "binary", "baseline"):
        if len({build[field] for build in builds.values()}) > 1:
            values = ", ".join(f"{name} {str(build[field])[:8]}" for name, build in builds.items())
            return f"the suites differ in their {field}: {values}"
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


def section(result, with_plots=True):
    yield from [f"## {result['title']}", "", *paragraphs(result["text"])]
    for plot in result["plots"]:
        if with_plots and plot["groups"]:
            yield from [f"![{plot['title']}]({plot_path(plot)})", ""]
    for one in result["tables"]:
        if one["rows"]:
            yield from [*paragraphs(one["text"]), *table(one["head"], one["rows"]), ""]
    if result["notes"]:
        yield from paragraphs(" ".join(dict.fromkeys(result["notes"])))


def summary(results, readme):
    language = list(READMES).index(readme)
    rows = [
        [row["names"][language], row["peer"], *(ABSENT if one is None else f"{one:.2f}" for one in row["ratios"])]
        for result in results.values()
        for row in result["headlines"]
    ]
    return "\n".join(table(READMES[readme], rows))


def render(results):
    """Returns the page. Fails if the results cannot be published or the page is too long."""
    if reason := refusal(results):
        raise ValueError(reason)

    first = next(iter(results.values()))
    introduction = INTRODUCTION.format(
        commit=first["build"]["commit"][:12],
        dates=" and ".join(sorted({result["date"] for result in results.values()})),
        machine=first["machine"],
        rounds=" or ".join(map(str, sorted({result["rounds"] for result in results.values()}))),
    )
    if baseline := first["build"]["baseline"]:
        introduction += f"\nThe *earlier build* is the binary whose SHA-256 hash begins with `{baseline[:12]}`."

    lines = ["# Benchmarks", "", *paragraphs(introduction), "## Summary", ""]
    lines += ["The table shows throughput ratios. A ratio above 1 means that Tidegate is faster.", ""]
    lines += [*summary(results, "README.md").splitlines(), ""]
    for result in results.values():
        lines += section(result)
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
