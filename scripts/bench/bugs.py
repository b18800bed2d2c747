"""Runs `splitbrain explore` against known bugs, and prints how soon it finds each.

The search gets a target and its settings, and nothing about the bug. Bugs of the same subject share a
search. Every result is appended to results.jsonl, and the table shows all of them, so the benchmark can
be run in pieces. The exit code is 1 if the search missed a selected bug, and 4 if a search could not run.
"""

import argparse
import fnmatch
import functools
import json
import math
import os
import random
import re
import shutil
import signal
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path

SPLITBRAIN = os.environ["SPLITBRAIN"]
STRATEGIES = {"search": [], "random": ["--random"]}
INTERRUPTED = threading.Event()

# A busy machine can break these gates, so they show a seeded bug only if a repetition breaks them too.
TIME_LIMITS = {"came-back", "settled", "convergence", "serving", "progress"}

# Faults that change synced data, after which a correct store may show anything.
DAMAGE = re.compile(r"\b(disk-flip|disk-truncate|disk-rollback|wipe):")


@dataclass(frozen=True)
class Published:
    """A bug of a real store. It is recognized by its symptoms, because it cannot be turned off."""
    name: str
    # The arguments of `explore`.
    subject: str
    # A run shows the bug if it has one of these findings and none of `unless`, and its reason matches `why`.
    kinds: tuple
    unless: tuple = ()
    why: str = ""
    # A pattern that its plan must contain.
    plan: str = ""
    # Whether the search is limited to crash images.
    only_crash_images: bool = False

    def shows_in(self, run, _directory):
        found = symptoms(run)
        has_reason = re.search(self.why, run["why"] + run["gates"]) and re.search(self.plan, run["plan"])
        return found & set(self.kinds) and not found & set(self.unless) and has_reason and not DAMAGE.search(run["plan"])


@dataclass(frozen=True)
class Seeded:
    """A bug that the setting `bug` turns on. A plan shows it if it fails with the bug, and not without."""
    target: str
    switch: str
    # The settings under which the code of the bug runs, and what the store then guarantees.
    settings: str = ""
    level: str = ""
    only_crash_images = False

    @property
    def name(self):
        return f"{self.target}/{self.switch}"

    @property
    def subject(self):
        settings = "".join(f" --set {setting}" for setting in [f"bug={self.switch}", *self.settings.split()])
        return self.target + settings + (self.level and f" --consistency {self.level}")

    def shows_in(self, run, directory):
        ignored = set() if run["is_rerun"] else TIME_LIMITS
        # An image was written with the bug, so a control would not help. The store without bugs passes on all its own.
        if run.get("cut"):
            return symptoms(run) - ignored
        return symptoms(run) - ignored and not findings_without_bug(self.switch, run["plan"], directory) - ignored


LOST = ("lost-write", "divergence")
SIBLINGS = "eventual=siblings"
# By default this profile keeps a counter in a register, which loses additions without any bug.
MULTI_LEADER = "profile=couchdb counters=crdt"
OLD_ETCD = "etcd@3.4.3"
BUGS = [
    Published("etcd/20418", "etcd", ("stale-read",), unless=LOST),
    Published("etcd/15271", "etcd", ("duplicate",), unless=("divergence",)),
    Published("etcd/20221", "etcd", ("nonmonotonic-poll",)),
    Published("etcd/18089", "etcd", ("poll-skip",), unless=("divergence",), plan="name: compact"),
    Published("etcd/12578", "etcd --set nodes=1", ("came-back",), why="failed to publish", only_crash_images=True),
    Published("etcd/14685", "etcd@3.5.1", ("inconsistent-offsets", "duplicate"), plan="name: defragment"),
    Published("etcd-3.4.3/10219", OLD_ETCD, ("came-back",), why="is out of range"),
    Published("etcd-3.4.3/11613", OLD_ETCD, ("resurrected", "divergence"), plan="name: defragment"),
    Published("etcd-3.4.3/18810", OLD_ETCD, ("no-crash",), why="nil pointer", plan="syscall:|disk-(full|error):"),
    Published("etcd-3.4.3/22340", f"{OLD_ETCD} --posix", ("no-crash",), why="snapshot file|slice bounds out of range", only_crash_images=True),
    Published("nats/8475", "nats@2.12.1 --focus sync-always", ("lost-write",), plan="value-size", only_crash_images=True),
    Published("zookeeper/2354", "zookeeper@3.9.6", ("no-crash",), why="older than the last zxid", only_crash_images=True),
    Published("nats/7567", "nats@2.12.1", ("lost-write",), plan="(power-failure|disk-torn):"),
    Published("postgres-12.3/write-skew", "postgres@12.3", ("g2",)),
    Published("postgres/long-fork", "postgres", ("g-nonadjacent",), plan="clients: stay"),
    Published("pysyncobj/166", "pysyncobj", ("monotonic-commit",), unless=(*LOST, "monotonic-epoch", "election-safety")),
    Published("pysyncobj/201", "pysyncobj", ("monotonic-epoch", "election-safety")),
    Published("hashicorp-raft/696", "hashicorp-raft", ("serving",), why="transfer-in-progress"),
    Seeded("small-raft", "forgotten-vote"),
    Seeded("small-raft", "figure-8"),
    *(Seeded("store", switch) for switch in """
        acknowledge-before-fsync acknowledge-before-replication compare-before-replication commit-older-epoch
        commit-unmatched vote-not-persisted vote-twice elect-by-half change-twice-at-once change-before-own-commit
        longer-log-wins accept-lower-epoch truncate-without-conflict stale-read-index read-before-own-commit
        stale-follower-read definite-when-unknown reuse-request-number apply-twice snapshot-without-keys
        snapshot-without-last-entry lose-entry-at-segment-end resurrect-torn-tail skip-checksum
        watch-ignores-compaction""".split()),
    Seeded("store", "lease-without-margin", "reads=lease"),
    Seeded("store", "reply-before-fsync", MULTI_LEADER, SIBLINGS),
    Seeded("store", "reuse-writer-id", MULTI_LEADER, SIBLINGS),
    Seeded("store", "merge-drops-sibling", MULTI_LEADER, SIBLINGS),
    Seeded("store", "feed-skips-gap", f"{MULTI_LEADER} feeds=ring", SIBLINGS),
    Seeded("store", "drop-hint-early", "profile=sloppy-counters nodes=5 n=2 r=1 w=1", SIBLINGS),
    Seeded("store", "count-answer-twice", "leaders=none read-repair=blocking read-before-write=on", "linearizable"),
]


def symptoms(run):
    """Returns the anomalies and the broken gates of a logged run."""
    return set(run["symptoms"])


def read_lines(path):
    """Returns the complete lines of a file of JSON lines, which may be growing."""
    return [json.loads(line) for line in path.read_text().split("\n")[:-1]] if path.exists() else []


def findings(record):
    """Returns the anomalies and the broken gates of a run in summary.json."""
    anomalies = {kind for judgement in record["judgements"] for kind in judgement.get("found", {})}
    return anomalies | {check["name"] for check in record["checks"] if "broken" in check["outcome"]}


def logged_runs(directory):
    """Returns the runs of the search in a directory, with what is needed to recognize a bug."""
    runs = read_lines(directory / "latest/campaign.jsonl")[1:]
    suites = {run["name"]: run.get("suite", "") for run in runs}
    for run in runs:
        failure = run["failure"] if run["result"] == "fail" else {"symptoms": []}
        run["symptoms"] = [observation["symptom"] for observation in failure["symptoms"]]
        run["gates"] = " ".join(f"{observation['what']} {observation['message']}" for observation in failure["symptoms"])
        run["is_rerun"] = run["name"] != run["plan"]
        run["plan"] = suites[run["plan"]]
        run["shape"] = {"composed": " ".join(run["parts"][1:5])}.get(run["parts"][0], "crash image" if run.get("cut") else run["parts"][0])
    return runs


@functools.cache
def findings_without_bug(switch, plan, directory):
    """Runs a plan with its seeded bug turned off. Even a correct lease, for example, fails under a very slow clock."""
    plan, count = re.subn(rf"\bbug: {switch}\b", 'bug: ""', plan)
    assert count > 0, f"the plan does not name {switch}"
    (directory / "control.yaml").write_text(plan)
    command = [SPLITBRAIN, "run", directory / "control.yaml", "--quiet", "--out", directory / "control"]
    with open(directory / "control.txt", "w") as output:
        if subprocess.run(command, stdout=output, stderr=output, check=False).returncode not in (0, 1, 3):
            raise RuntimeError(f"the plan without {switch} could not run; see {output.name}")
    [control] = json.loads((directory / "control/latest/summary.json").read_text())["runs"]
    return findings(control)


def search(bugs, strategy, seed, options):
    """Searches until all bugs of one subject are found or the budget ends. Yields a result for each."""
    subject = bugs[0].subject
    directory = options.out / re.sub(r"\W+", "-", f"{subject} {strategy} {seed}".replace("--set", ""))
    if directory.exists() and not options.resume:
        shutil.rmtree(directory)
    directory.mkdir(exist_ok=True)
    method = ["--crash-images"] if bugs[0].only_crash_images and strategy == "search" else STRATEGIES[strategy]

    def runs():
        return [run for run in logged_runs(directory) if run["seconds"] <= options.budget]

    def first(bug):
        return next((run for run in runs() if bug.shows_in(run, directory)), None)

    left = math.ceil(options.budget - max((run["seconds"] for run in runs()), default=0))
    command = [SPLITBRAIN, "explore", *subject.split(), *method, "--no-shrink",
               "--budget", f"{left}s", "--seed", seed, "--out", directory]
    command += ["-j", options.jobs] if options.jobs else []
    command += ["--resume", (directory / "latest").resolve()] if runs() else []
    if left > 0 and not all(map(first, bugs)):
        deadline = time.monotonic() + left
        with open(directory / "output.txt", "a") as output:
            # The kernel shares the processors among sessions, and every node has its own.
            process = subprocess.Popen(command, stdout=output, stderr=output, start_new_session=True)
        try:
            while process.poll() is None and time.monotonic() < deadline + 2 and not all(map(first, bugs)):
                if INTERRUPTED.wait(0.5):
                    break
        finally:
            process.send_signal(signal.SIGINT)
            process.wait()
        has_started = any(run["result"] != "environment" for run in runs())
        if not all(map(first, bugs)) and (INTERRUPTED.is_set() or process.returncode in (2, 4, 70) or not has_started):
            raise RuntimeError(f"`explore {subject}` could not use its budget; see {output.name}")
    for bug in bugs:
        run = first(bug)
        yield {"bug": bug.name, "strategy": strategy, "seed": seed, "budget": options.budget, "jobs": options.jobs,
               "seconds": run and round(run["seconds"], 1), "shape": run and run["shape"], "why": run and run["why"],
               "directory": str(directory)}


def summarize(results):
    """Returns how often a bug was found, and the median time. A miss counts as longer than its budget."""
    if not results:
        return ["not run", ""]
    found = [result["seconds"] for result in results if result["seconds"] is not None]
    median = statistics.median(found + [math.inf] * (len(results) - len(found)))
    at_least = statistics.median(result["seconds"] or result["budget"] for result in results)
    return [f"{len(found)} of {len(results)}", f"{'> ' if median > at_least else ''}{at_least:.0f} s"]


def print_table(bugs, results):
    # A repeated search replaces the earlier one.
    results = {(result["bug"], result["strategy"], result["seed"]): result for result in results}.values()
    print("| bug | search: found | median | by the plan | random: found | median |\n|---|---|---|---|---|---|")
    compared = {strategy: [] for strategy in STRATEGIES}
    for bug in bugs:
        aimed, baseline = ([one for one in results if (one["bug"], one["strategy"]) == (bug.name, strategy)]
                         for strategy in STRATEGIES)
        shapes = ", ".join(sorted({result["shape"] for result in aimed if result["shape"]}))
        print("| " + " | ".join([f"`{bug.name}`", *summarize(aimed), shapes, *summarize(baseline)]) + " |")
        if aimed and baseline:
            compared["search"] += aimed
            compared["random"] += baseline
    print("| " + " | ".join(["all that both tried", *summarize(compared["search"]), "", *summarize(compared["random"])]) + " |")


def main():
    parser = argparse.ArgumentParser(prog="bugs.sh", description=__doc__)
    parser.add_argument("patterns", nargs="*", default=["*"], help="the bugs, such as 'etcd/*'; all by default")
    parser.add_argument("--sample", type=int, metavar="N", help="only N of these bugs, drawn by the seeds")
    parser.add_argument("--budget", type=int, default=600, help="seconds for each search; 600 by default")
    parser.add_argument("--seeds", default="1,2,3", help="one search for each; 1,2,3 by default")
    parser.add_argument("--jobs", help="clusters at a time; by default as many as the machine allows")
    parser.add_argument("--parallel", type=int, default=1, help="searches at a time; 1 by default")
    parser.add_argument("--only", choices=STRATEGIES, help="run only the search, or only random faults")
    parser.add_argument("--out", type=Path, default=Path("runs/bugs"), help="runs/bugs by default")
    parser.add_argument("--resume", action="store_true", help="continue earlier searches, up to this budget")
    parser.add_argument("--table", action="store_true", help="run nothing; print the results so far")
    options = parser.parse_args()
    bugs = [bug for bug in BUGS if any(fnmatch.fnmatch(bug.name, pattern) for pattern in options.patterns)]
    if not bugs:
        parser.error("no bug matches; they are " + ", ".join(bug.name for bug in BUGS))
    if options.sample:
        bugs = random.Random(options.seeds).sample(bugs, min(options.sample, len(bugs)))
    options.out.mkdir(parents=True, exist_ok=True)
    log, code = options.out / "results.jsonl", 0
    searches = [(subject, strategy, seed) for subject in dict.fromkeys(bug.subject for bug in bugs)
                for seed in options.seeds.split(",") for strategy in STRATEGIES if options.only in (None, strategy)]

    def run(subject, strategy, seed):
        return list(search([bug for bug in bugs if bug.subject == subject], strategy, seed, options))

    pool = ThreadPoolExecutor(options.parallel)
    try:
        for done in as_completed(pool.submit(run, *one) for one in searches if not options.table):
            try:
                results = done.result()
            except RuntimeError as error:
                print(f"error: {error}", file=sys.stderr)
                results, code = [], 4
            for result in results:
                with open(log, "a") as file:
                    print(json.dumps(result), file=file)
                outcome = f"{result['seconds']} s: {result['why']}" if result["why"] else "not found"
                print(f"{result['bug']}, {result['strategy']}, seed {result['seed']}: {outcome}", file=sys.stderr)
                code = max(code, int(result["strategy"] == "search" and result["seconds"] is None))
    finally:
        INTERRUPTED.set()
        pool.shutdown(cancel_futures=True)
    print_table(bugs, read_lines(log))
    return code


if __name__ == "__main__":
    sys.exit(main())
