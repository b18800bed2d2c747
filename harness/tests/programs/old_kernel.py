"""Runs a program as if on Linux 5.15, whose seccomp(2) rejects WAIT_KILLABLE_RECV."""
import ctypes
import errno
import os
import platform
import struct
import sys

LOAD, IF_EQUAL, IF_ANY_BIT, RETURN = 0x20, 0x15, 0x45, 0x06
NUMBER, FLAGS = 0, 24  # offsets in struct seccomp_data
SECCOMP = {"x86_64": 317, "aarch64": 277}[platform.machine()]
WAIT_KILLABLE_RECV = 1 << 5
FAIL, ALLOW = 0x0005_0000, 0x7FFF_0000
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS = 22, 38

# Each step has an operation, the steps to skip if it is true and if it is false, and an operand.
STEPS = [
    (LOAD, 0, 0, NUMBER),
    (IF_EQUAL, 0, 3, SECCOMP),
    (LOAD, 0, 0, FLAGS),
    (IF_ANY_BIT, 0, 1, WAIT_KILLABLE_RECV),
    (RETURN, 0, 0, FAIL | errno.EINVAL),
    (RETURN, 0, 0, ALLOW),
]

steps = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in STEPS))
program = struct.pack("HP", len(STEPS), ctypes.addressof(steps))
prctl = ctypes.CDLL(None).prctl
assert prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0))) == 0
assert prctl(PR_SET_SECCOMP, ctypes.c_ulong(2), program) == 0
os.execvp(sys.argv[1], sys.argv[1:])
