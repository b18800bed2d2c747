#!/usr/bin/env python3
"""Prints production functions of more than 25 lines, drawn at random, for a test of readability.

Usage: scripts/dev/sample-functions.py SEED [COUNT]      COUNT is 20 by default
"""
import random
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LINES_MIN = 26
NOT_PRODUCTION = re.compile(r"^scripts/|/(tests|testing|samples|examples)(/|\.rs$)|_tests\.rs$")
# rustfmt puts the closing brace of a function at the indentation of its first line.
FUNCTION = re.compile(
    r"^(?: *(?:///|#\[).*\n)*(?P<code>(?P<indent> *)(?:pub\S* )?(?:const |async )*fn [^;{]*\{\n(?:.*\n)*?(?P=indent)\})$",
    re.MULTILINE,
)


def long_functions():
    """Yields the place and the text, with its doc comment, of each function that is long enough."""
    listed = subprocess.run(["git", "ls-files", "*.rs"], cwd=ROOT, check=True, capture_output=True, text=True)
    for file in listed.stdout.split():
        if NOT_PRODUCTION.search(file):
            continue

        text = (ROOT / file).read_text().split("#[cfg(test)]\nmod tests {")[0]
        for function in FUNCTION.finditer(text):
            if len(function["code"].splitlines()) >= LINES_MIN:
                line = text.count("\n", 0, function.start("code")) + 1
                yield f"{file}:{line}", function.group()


def main():
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    count = int(sys.argv[2]) if len(sys.argv) == 3 else 20

    functions = list(long_functions())
    for number, (place, text) in enumerate(random.Random(sys.argv[1]).sample(functions, count), 1):
        print(f"== {number}. {place}\n{text}\n")
    print(f"{count} of {len(functions)} functions")


if __name__ == "__main__":
    main()
