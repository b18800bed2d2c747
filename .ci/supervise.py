#!/usr/bin/env python3
"""Runs one CI step under a time limit and a memory limit, and ends every process that it leaves behind.

We adopt the step's orphans (PR_SET_CHILD_SUBREAPER), so a process can't hide in a new session or behind a
cleared environment. The memory limit applies to the sum over all processes. We sample it, because a cgroup
needs root, and an rlimit counts the address space that a JVM or the Go runtime only reserves.
"""

from __future__ import annotations

import argparse
import contextlib
import ctypes
import os
import shutil
import signal
import sys
import threading
import time
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
MIB = 1 << 20

SAMPLE_SECONDS = 0.5
# How long processes get to exit: by themselves after the step, and then after each of our signals.
GRACE_SECONDS = 5.0
STOP_SIGNALS = {signal.SIGHUP, signal.SIGINT, signal.SIGTERM}


@dataclass(frozen=True)
class Process:
    pid: int
    parent: int
    # Anonymous and shared memory in bytes. The kernel can drop the pages of files.
    memory: int


def read_fields(path: Path) -> dict[str, str]:
    lines = path.read_text(errors="replace").splitlines()
    return {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}


def to_bytes(kilobytes: str) -> int:
    return int(kilobytes.split()[0]) * 1024


def find_descendants() -> list[Process]:
    children: dict[int, list[Process]] = defaultdict(list)
    for status in Path("/proc").glob("[0-9]*"):
        try:
            fields = read_fields(status / "status")
        except OSError:
            continue  # The process has just exited.
        memory = to_bytes(fields.get("RssAnon", "0")) + to_bytes(fields.get("RssShmem", "0"))
        process = Process(int(status.name), int(fields["PPid"]), memory)
        children[process.parent].append(process)

    found = list(children[os.getpid()])
    for process in found:
        found.extend(children.pop(process.pid, []))
    return found


def describe(processes: list[Process]) -> str:
    """Lists the ten largest processes."""
    lines = []
    for process in sorted(processes, key=lambda process: -process.memory)[:10]:
        with contextlib.suppress(OSError):
            command = Path(f"/proc/{process.pid}/cmdline").read_text(errors="replace").replace("\0", " ")
            lines.append(f"\n  pid {process.pid}, {process.memory // MIB} MiB: {command.strip():.160}")
    return "".join(lines)


def reap() -> dict[int, int]:
    """Collects the exit codes of our children, including the adopted ones."""
    codes = {}
    with contextlib.suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            code = os.waitstatus_to_exitcode(ended[1])
            codes[ended[0]] = code if code >= 0 else 128 - code
    return codes


def watch(pid: int, seconds: int, memory_limit: int) -> str | None:
    """Waits for the step's command, and returns why it failed."""
    deadline = time.monotonic() + seconds
    while (now := time.monotonic()) < deadline:
        processes = find_descendants()
        if sum(process.memory for process in processes) > memory_limit:
            return f"it exceeded its memory limit of {memory_limit // MIB} MiB{describe(processes)}"

        # Orphans must be reaped at once, because tests check that their processes are gone.
        next_sample = min(now + SAMPLE_SECONDS, deadline)
        while (wait := next_sample - time.monotonic()) > 0:
            received = signal.sigtimedwait({signal.SIGCHLD, *STOP_SIGNALS}, wait)
            if received and received.si_signo in STOP_SIGNALS:
                raise KeyboardInterrupt
            code = reap().get(pid)
            if code is not None:
                return f"exit code {code}" if code else None

    return f"it exceeded its time limit of {seconds} s{describe(find_descendants())}"


def await_exits() -> list[Process]:
    """Returns the processes that are still alive after the grace period."""
    deadline = time.monotonic() + GRACE_SECONDS
    while True:
        reap()
        alive = find_descendants()
        if not alive or time.monotonic() >= deadline:
            return alive
        time.sleep(0.05)


def end_processes() -> None:
    # SIGTERM lets a script thaw and remove its cgroups. The second SIGKILL is for processes that were
    # forked during the first.
    for number in (signal.SIGTERM, signal.SIGKILL, signal.SIGKILL):
        for process in find_descendants():
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.kill(process.pid, number)
                os.kill(process.pid, signal.SIGCONT)
        if not await_exits():
            return


def copy_output(pipe: int, log: Path) -> None:
    with log.open("wb", buffering=0) as file:
        while chunk := os.read(pipe, 1 << 16):
            file.write(chunk)
            while chunk:
                chunk = chunk[os.write(sys.stdout.fileno(), chunk) :]


def spawn(command: list[str], output: int) -> int:
    """Starts the command in a session of its own, with the signal settings that a shell would give it."""
    files: list[tuple[int | str, ...]] = [
        (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
        (os.POSIX_SPAWN_DUP2, output, 1),
        (os.POSIX_SPAWN_DUP2, output, 2),
    ]
    # Bash also finds the functions that the job has exported.
    shell = ["bash", "-c", '"$@"', "step", *command]
    defaults = {signal.SIGPIPE, signal.SIGXFSZ, signal.SIGQUIT, *STOP_SIGNALS}
    return os.posix_spawnp(
        "bash", shell, os.environ, file_actions=files, setsid=True, setsigmask=(), setsigdef=defaults
    )


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--name", required=True)
    parser.add_argument("--seconds", type=int, required=True, help="the time limit")
    parser.add_argument("--memory", type=int, help="the limit in MiB; by default 3/4 of the free memory")
    parser.add_argument("--log", type=Path, required=True, help="a file for a copy of the output")
    parser.add_argument("command", nargs="+")
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    free_memory = to_bytes(read_fields(Path("/proc/meminfo"))["MemAvailable"])
    free_disk = shutil.disk_usage(arguments.log.parent).free
    memory_limit = arguments.memory * MIB if arguments.memory else free_memory * 3 // 4
    print(f"\n== {arguments.name}: {' '.join(arguments.command)}")
    print(f"   free: {free_memory // MIB} MiB of memory and {free_disk // MIB} MiB of disk; ", end="")
    print(f"limits: {arguments.seconds} s and {memory_limit // MIB} MiB", flush=True)

    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGCHLD, *STOP_SIGNALS})
    libc = ctypes.CDLL(None)
    libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    libc.prctl(PR_SET_PDEATHSIG, int(signal.SIGTERM), 0, 0, 0)

    # Only we read the step's output, so a process that can't be killed blocks nobody by holding the pipe.
    reader, writer = os.pipe()
    pid = spawn(arguments.command, writer)
    os.close(writer)
    copier = threading.Thread(target=copy_output, args=(reader, arguments.log), daemon=True)
    copier.start()

    try:
        failure = watch(pid, arguments.seconds, memory_limit)
        if failure is None and (left := await_exits()):
            failure = f"it left processes behind{describe(left)}"
    except KeyboardInterrupt:
        failure = "it was interrupted"
    end_processes()
    copier.join(GRACE_SECONDS)

    if failure is None:
        return 0
    message = f"{arguments.name} failed: {failure}"
    print(f"== {message}")
    with arguments.log.open("a") as log:
        print(message, file=log)
    return 1


if __name__ == "__main__":
    sys.exit(main())
