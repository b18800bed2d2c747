"""Runs a program under a seccomp filter that refuses what another machine would refuse.

Usage: imitate.py linux-5.15|docker PROGRAM [ARGUMENT]...
"""

from __future__ import annotations

import ctypes
import errno
import os
import platform
import struct
import sys
from typing import NamedTuple

LOAD, IF_EQUAL, IF_ANY_BIT, RETURN = 0x20, 0x15, 0x45, 0x06
NUMBER, ARGUMENTS = 0, 16  # offsets in struct seccomp_data
FAIL, ALLOW = 0x0005_0000, 0x7FFF_0000
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS = 22, 38
WAIT_KILLABLE_RECV = 1 << 5
PIDFD_GET_INFO = 0xC040_FF0B
NEW_NAMESPACES = 0x7E02_0000

# Each call's number on x86-64 and on Arm.
CALLS = {
    "clone": (56, 220),
    "clone3": (435, 435),
    "ioctl": (16, 29),
    "mount": (165, 40),
    "pidfd_getfd": (438, 438),
    "seccomp": (317, 277),
    "setns": (308, 268),
    "unshare": (272, 97),
}


class Refusal(NamedTuple):
    call: str
    error: int
    # An argument's position, a comparison and an operand.
    condition: tuple[int, int, int] | None = None


MACHINES = {
    "linux-5.15": [
        Refusal("seccomp", errno.EINVAL, (1, IF_ANY_BIT, WAIT_KILLABLE_RECV)),
        Refusal("ioctl", errno.ENOTTY, (1, IF_EQUAL, PIDFD_GET_INFO)),
    ],
    "docker": [
        *(Refusal(call, errno.EPERM) for call in ("mount", "pidfd_getfd", "setns", "unshare")),
        Refusal("clone", errno.EPERM, (0, IF_ANY_BIT, NEW_NAMESPACES)),
        Refusal("clone3", errno.ENOSYS),
    ],
}


def step(operation: int, operand: int, skip_if_false: int = 0) -> bytes:
    return struct.pack("HBBI", operation, 0, skip_if_false, operand)


def compile_refusal(refusal: Refusal) -> list[bytes]:
    steps = [step(RETURN, FAIL | refusal.error)]
    if refusal.condition:
        position, comparison, operand = refusal.condition
        steps = [step(LOAD, ARGUMENTS + 8 * position), step(comparison, operand, 1), *steps]

    number = CALLS[refusal.call][["x86_64", "aarch64"].index(platform.machine())]
    return [step(LOAD, NUMBER), step(IF_EQUAL, number, len(steps)), *steps]


all_steps = [one for refusal in MACHINES[sys.argv[1]] for one in compile_refusal(refusal)]
all_steps.append(step(RETURN, ALLOW))
code = ctypes.create_string_buffer(b"".join(all_steps))
program = struct.pack("HP", len(all_steps), ctypes.addressof(code))

prctl = ctypes.CDLL(None).prctl
assert prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0))) == 0
assert prctl(PR_SET_SECCOMP, ctypes.c_ulong(2), program) == 0
os.execvp(sys.argv[2], sys.argv[2:])
