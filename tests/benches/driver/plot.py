"""Draws horizontal bar charts as SVG."""

from html import escape

from .report import number

COLOURS = ["#0b6e99", "#c2571a", "#6b7280", "#3f8f4f"]
WIDTH = 920
LEFT = 380
LONGEST_BAR = 470
BAR_STEP = 15


def render(plot):
    """Each group has a bar for each series. The scale is linear and begins at zero."""
    groups = {
        label: {name: value for name, value in values.items() if value is not None}
        for label, values in plot["groups"].items()
    }
    series = list(dict.fromkeys(name for values in groups.values() for name in values))
    colours = {name: COLOURS[index % len(COLOURS)] for index, name in enumerate(series)}
    greatest = max((value for values in groups.values() for value in values.values()), default=0) or 1

    parts = [f'<text x="10" y="20" font-weight="bold">{escape(plot["title"])}</text>']
    for index, name in enumerate(series):
        parts.append(f'<text x="{LEFT + 135 * index}" y="42" fill="{colours[name]}">■ {escape(name)}</text>')
    top = 55
    for label, values in groups.items():
        parts.append(f'<text x="{LEFT - 8}" y="{top + 11}" text-anchor="end">{escape(label)}</text>')
        for name, value in values.items():
            length = max(0, LONGEST_BAR * value / greatest)
            parts.append(f'<rect x="{LEFT}" y="{top}" width="{length:.0f}" height="13" fill="{colours[name]}"/>')
            parts.append(f'<text x="{LEFT + length + 5:.0f}" y="{top + 11}">{number(value)}</text>')
            top += BAR_STEP
        top += BAR_STEP

    head = f'xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {top}" font-family="sans-serif" font-size="12"'
    return "\n".join([f"<svg {head}>", f'<rect width="{WIDTH}" height="{top}" fill="#fff"/>', *parts, "</svg>\n"])
