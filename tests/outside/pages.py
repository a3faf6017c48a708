"""Runs the commands of a page of the guide in a shell, and compares their output with the page."""

import re
import select
import time
from dataclasses import dataclass, field

from machines import ROOT

COMMAND_SECONDS = 240


@dataclass
class Command:
    text: str
    expected: list = field(default_factory=list)


def commands_of(page):
    """The format is that of all pages of the guide: see tests/suite/guide/document.rs. Marked blocks are not run."""
    commands = []
    for block in re.findall(r"(?<!-->\n)^```console\n(.*?)^```", page, re.MULTILINE | re.DOTALL):
        lines = iter(block.splitlines())
        for line in lines:
            if not line.startswith("$ "):
                commands[-1].expected.append(line)
                continue
            text = line[2:]
            while text.endswith("\\") or ("<<'END'" in text and not text.endswith("\nEND")):
                text += "\n" + next(lines)
            commands.append(Command(text))
    return commands


def matches(expected, printed):
    def narrow(line):
        return " ".join(line.split())

    def pattern(line):
        return r"(?:.*\n)*" if line == "..." else ".*".join(map(re.escape, narrow(line).split("…"))) + r"\n"

    lines = "".join(narrow(line) + "\n" for line in printed.rstrip().splitlines())
    return re.fullmatch("".join(map(pattern, expected)), lines)


def follow(page, shell, output):
    commands = commands_of((ROOT / "docs/guide" / page).read_text())
    for command, following in zip(commands, [*commands[1:], Command("")]):
        begun = time.monotonic()
        shell.stdin.write(f"{{ {command.text}\n}} > {output} 2>&1 < /dev/null; s=$?; echo $s; (exit $s)\n")
        shell.stdin.flush()
        if not select.select([shell.stdout], [], [], COMMAND_SECONDS)[0]:
            raise TimeoutError(f"{page}: {command.text}\n{output.read_text()[-2_000:]}")
        status = int(shell.stdout.readline())
        printed = output.read_text()
        print(f"{time.monotonic() - begun:5.1f} s  $ {command.text.splitlines()[0][:110]}")
        if not matches(command.expected, printed) or (status != 0 and following.text != "echo $?"):
            raise AssertionError(f"{page}: the command has ended with {status}, and printed:\n{printed}")
    print(f"ok: {len(commands)} commands of {page}")


def write_script(path, text):
    path.write_text(text)
    path.chmod(0o755)
