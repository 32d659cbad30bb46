"""Reads the manual. A recipe is all `sh` and `console` blocks under one heading, and is named PAGE#HEADING."""

import re
import subprocess
import textwrap
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FENCE = r"^ *```(\w*)\n(.*?)^ *```$"


def read_sections():
    sections = defaultdict(str)
    for path in [ROOT / "README.md", ROOT / "deploy/README.md", *sorted(ROOT.glob("docs/**/*.md"))]:
        page = str(path.relative_to(ROOT)).removeprefix("docs/").removesuffix(".md")
        if page.startswith("internals/"):
            continue
        heading, is_fenced = "", False
        for line in path.read_text().splitlines(keepends=True):
            is_fenced ^= line.lstrip().startswith("```")
            if line.startswith("#") and not is_fenced:
                heading = line.strip("# \n")
            sections[f"{page}#{heading}"] += line
    return dict(sections)


SECTIONS = read_sections()


def blocks(name, languages=("sh", "bash", "shell", "console")):
    found = re.findall(FENCE, SECTIONS[name], re.MULTILINE | re.DOTALL)
    return [textwrap.dedent(text) for language, text in found if language in languages]


def commands(name):
    """Splits a recipe where bash would run what has been typed so far."""
    found, typed = [], ""
    for line in "".join(blocks(name)).splitlines():
        if typed or (line and not line.startswith("#")):
            typed += line.removeprefix("$ ") + "\n"
            parsed = subprocess.run(["bash", "-n"], input=typed, capture_output=True, text=True, check=False)
            if not parsed.stderr and not line.endswith("\\"):
                found.append(typed)
                typed = ""
    assert not typed, f"{name} has an incomplete command: {typed}"
    return found


def secured(command):
    """Changes the addresses as the manual tells the user of a secured cluster to."""
    for plain, secure in re.findall(r"\| `(.*?)` \| `(.*?)` \|", SECTIONS["security#Examples on a secured cluster"]):
        command = re.sub(re.escape(plain) + "(?!,)", secure, command)
    return command


class Recipe:
    """Runs the commands one by one, so that a check can look at the effect of each. It must use up all of them."""

    def __init__(self, name, shell):
        self.name, self.shell, self.left = name, shell, commands(name)

    def take(self, expected=""):
        """Returns the next command as printed, for a check that runs it in another way."""
        assert expected in self.left[0], f"{self.name}: expected {expected!r} in: {self.left[0]}"
        return self.left.pop(0)

    def step(self, values=None, **options):
        """`values` replaces example values that a test cannot wait for, such as a time two hours ago."""
        command = secured(self.take())
        for example, value in (values or {}).items():
            assert example in command, f"{self.name}: expected {example!r} in: {command}"
            command = command.replace(example, value)
        return self.shell.run(command, **options)

    def run(self, count=None):
        """Runs that many commands, or all that are left."""
        return "".join(self.step() for _ in self.left[:count])
