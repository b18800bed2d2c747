#!/usr/bin/env python3
"""Prints the license notices of the crates that are linked into the program and its drivers.

Usage: scripts/notices.py TRIPLE, such as x86_64-unknown-linux-gnu
"""

import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
MANIFESTS = [ROOT / "Cargo.toml", ROOT / "workloads/drivers/Cargo.toml"]
# Matches LICENSE-MIT, NOTICE, third_party/fiat/LICENSE and LICENSES/MIT.txt, for example.
NOTICE_PATH = re.compile(r"(^|/)\.?((un)?licen[sc]e|copying|copyright|notice)", re.IGNORECASE)
SOURCE_SUFFIXES = {".rs", ".yml", ".toml"}


def output_of(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def linked_crates(manifest, triple):
    """Returns the metadata of other people's crates, without those that only a build or a test uses."""
    options = ["--locked", "--all-features", "--manifest-path", manifest]
    tree = output_of("cargo", "tree", *options, "--target", triple, "--edges=normal,no-proc-macro", "--prefix=none")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}

    metadata = output_of("cargo", "metadata", *options, "--filter-platform", triple, "--format-version=1")
    crates = json.loads(metadata)["packages"]
    return [crate for crate in crates if crate["source"] and (crate["name"], "v" + crate["version"]) in linked]


def packaged_notices(crate):
    directory = Path(crate["manifest_path"]).parent
    files = [path for path in sorted(directory.rglob("*")) if path.is_file() and path.suffix not in SOURCE_SUFFIXES]
    notices = [path for path in files if NOTICE_PATH.search(str(path.relative_to(directory)))]
    texts = [path.read_text(encoding="utf-8", errors="replace").strip() for path in notices]
    # A symbolic link can end up in a package as a file with only the link's target.
    return [text for text in texts if not text.startswith("../")]


def sibling_notices(crate: dict, crates: list[dict]) -> list[str]:
    """Returns the notices of another crate with the same repository and license, which often has the only copy."""
    origin = (crate["repository"], crate["license"])
    siblings = [other for other in crates if other["repository"] and (other["repository"], other["license"]) == origin]
    return next(filter(None, map(packaged_notices, siblings)), [])


def standard_notice(crate):
    """Returns the text of a license that the crate offers. Some crates are published without one."""
    choices = re.split(" OR |/", crate["license"] or "")
    texts = Path(output_of("rustc", "--print=sysroot").strip()) / "share/doc/rust/licenses"

    if "Apache-2.0" in choices:
        return (texts / "Apache-2.0.txt").read_text().strip()
    if "MIT" in choices:
        authors = ", ".join(crate["authors"]) or f"the authors of {crate['name']}"
        return (texts / "MIT.txt").read_text().replace("<year> <copyright holders>", authors).strip()
    sys.exit(f"error: the crate {crate['name']} has no license file; add the text of {crate['license']} to {__file__}")


def main(triple):
    # Many crates have the same text, which is printed only once.
    crates_by_notice = defaultdict(set)
    for manifest in MANIFESTS:
        crates = linked_crates(manifest, triple)
        for crate in crates:
            for notice in packaged_notices(crate) or sibling_notices(crate, crates) or [standard_notice(crate)]:
                crates_by_notice[notice].add(f"{crate['name']} {crate['version']} ({crate['license']})")

    sys.stdout.reconfigure(encoding="utf-8")
    print("Splitbrain and its drivers contain the following crates. Each notice follows the crates that it covers.")
    for notice, crates in crates_by_notice.items():
        print("", "=" * 80, *sorted(crates), "-" * 80, notice, sep="\n")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
