"""Collects the tables and plots of one suite."""

from statistics import median

ABSENT = "–"
# A client that uses this many cores probably limits the throughput.
BUSY_CLIENT_CORES = 0.8


class Report:
    def __init__(self, title, text):
        self.title = title
        self.text = text
        self.tables = []
        self.plots = []
        self.headlines = []
        self.notes = []
        self.compiler_shares = []

    def table(self, text, *head):
        """Adds a table below the paragraph `text`, and returns the list of its rows. An empty table is not shown."""
        self.tables.append({"text": text, "head": head, "rows": []})
        return self.tables[-1]["rows"]

    def plot(self, name, title):
        """Adds a bar chart, and returns its groups: a dictionary from a label to the values by series."""
        self.plots.append({"name": name, "title": title, "groups": {}})
        return self.plots[-1]["groups"]

    def headline(self, english, chinese, peer, synced=None, unsynced=None, defaults=None):
        """Adds a row of throughput ratios to the summary and the READMEs."""
        self.headlines.append({"names": [english, chinese], "peer": peer, "ratios": [synced, unsynced, defaults]})

    def count_compilers(self, *sides):
        """Records how warm Kafka was in these rounds."""
        self.compiler_shares += [middle(rounds, "compiler_share") for rounds in sides if rounds]


def middle(rounds, field):
    """The median of a figure, or `None` for a side that was not measured."""
    return median(one[field] for one in rounds) if rounds else None


def ratios(ours, theirs, field):
    """Divides figures of the same round, so that a change in the machine's speed affects both."""
    return [our[field] / their[field] for our, their in zip(ours or [], theirs or []) if their[field] > 0]


def ratio(ours, theirs, field):
    values = ratios(ours, theirs, field)
    return median(values) if values else None


def spread(ours, theirs, field):
    """The median ratio, with the least and the greatest."""
    values = ratios(ours, theirs, field)
    return f"{median(values):.2f} ({min(values):.2f} to {max(values):.2f})" if values else ABSENT


def number(value):
    if value is None:
        return ABSENT
    return f"{value:,.{0 if abs(value) >= 100 else 1 if abs(value) >= 10 else 2}f}"


def figures(field, *sides):
    """The medians of several sides in one cell."""
    return " / ".join(number(middle(rounds, field)) for rounds in sides)


def client_cell(*sides):
    """The cores that the client used against each side, with a mark if it was probably the limit."""
    cores = [middle(rounds, "client_cores") for rounds in sides]
    return " / ".join(number(one) + (" †" if one and one >= BUSY_CLIENT_CORES else "") for one in cores)


def counted(count, noun):
    return f"{count:,} {noun}{'' if count == 1 else 's'}"
