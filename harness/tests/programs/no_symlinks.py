"""Runs a program that can't create symbolic links, as on a FAT file system or a VM's shared folder."""

import ctypes
import errno
import os
import platform
import struct
import sys

SYMLINK_CALLS = {"x86_64": [88, 266], "aarch64": [36]}[platform.machine()]
LOAD_WORD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
ALLOW, FAIL_WITH = 0x7FFF0000, 0x50000
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2


def instruction(code, value, skip_if_false=0):
    return struct.pack("HBBI", code, 0, skip_if_false, value)


def prctl(option, *arguments):
    padded = [ctypes.c_ulong(value) for value in [*arguments, 0, 0, 0][:4]]
    assert ctypes.CDLL(None).prctl(option, *padded) == 0


instructions = [instruction(LOAD_WORD, 0)]
for call in SYMLINK_CALLS:
    instructions.append(instruction(JUMP_IF_EQUAL, call, skip_if_false=1))
    instructions.append(instruction(RETURN, FAIL_WITH | errno.EPERM))
instructions.append(instruction(RETURN, ALLOW))

code = ctypes.create_string_buffer(b"".join(instructions))
program = ctypes.create_string_buffer(struct.pack("HP", len(instructions), ctypes.addressof(code)))
prctl(PR_SET_NO_NEW_PRIVS, 1)
prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, ctypes.addressof(program))
os.execv(sys.argv[1], sys.argv[1:])
