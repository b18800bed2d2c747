# A shared object that replaces the kernel's vDSO (vdso(7)) in a traced process. vdso.rs fills in the
# names in braces, and describes the page of data that follows it in the process.

.pushsection .rodata.splitbrain_vdso, "a"
.balign 4096
.globl splitbrain_vdso
.hidden splitbrain_vdso
splitbrain_vdso:
.Lbase:
.set .Ldata, .Lbase + {PAGE}

# The ELF header and the program headers (elf(5)).
    .byte 0x7f, 0x45, 0x4c, 0x46, 2, 1, 1, 0    # magic, 64 bits, little endian, version
    .quad 0
    .short 3, 62                                # ET_DYN, EM_X86_64
    .long 1
    .quad 0, .Lsegments - .Lbase, 0
    .long 0
    .short 64, 56, 2, 64, 0, 0                  # sizes of headers; two segments, no sections
.Lsegments:
    .long 1, 5                                  # PT_LOAD, readable and executable
    .quad 0, 0, 0, {PAGE}, {PAGE}, {PAGE}
    .long 2, 4                                  # PT_DYNAMIC, readable
    .quad .Ldynamic - .Lbase, .Ldynamic - .Lbase, .Ldynamic - .Lbase
    .quad .Lsymbols - .Ldynamic, .Lsymbols - .Ldynamic, 8

.Ldynamic:
    .quad 4, .Lhash - .Lbase                    # DT_HASH
    .quad 5, .Lstrings - .Lbase                 # DT_STRTAB
    .quad 6, .Lsymbols - .Lbase                 # DT_SYMTAB
    .quad 10, .Lstrings_end - .Lstrings         # DT_STRSZ
    .quad 11, 24                                # DT_SYMENT
    .quad 14, .Lsoname - .Lstrings              # DT_SONAME
    .quad 0x6ffffff0, .Lsymbol_versions - .Lbase # DT_VERSYM
    .quad 0x6ffffffc, .Lversions - .Lbase       # DT_VERDEF
    .quad 0x6ffffffd, 2                         # DT_VERDEFNUM
    .quad 0, 0

# Each symbol is a global function (0x12) in some section.
.Lsymbols:
    .quad 0, 0, 0
    .long .Lname_clock_gettime - .Lstrings, 0x00010012
    .quad .Lclock_gettime - .Lbase, 0
    .long .Lname_gettimeofday - .Lstrings, 0x00010012
    .quad .Lgettimeofday - .Lbase, 0
    .long .Lname_time - .Lstrings, 0x00010012
    .quad .Ltime - .Lbase, 0

# One bucket, whose chain has all three symbols.
.Lhash:
    .long 1, 4, 1, 0, 2, 3, 0

# Older Go programs crash without versions. Each has its flags, its index and the hash of its name.
.Lversions:
    .short 1, 1, 1, 1
    .long 0x0deebfa1, 20, 28, .Lsoname - .Lstrings, 0
    .short 1, 0, 2, 1
    .long 0x03ae75f6, 20, 0, .Lversion - .Lstrings, 0
.Lsymbol_versions:
    .short 0, 2, 2, 2

.Lstrings:
    .byte 0
.Lsoname: .asciz "linux-vdso.so.1"
.Lversion: .asciz "LINUX_2.6"
.Lname_clock_gettime: .asciz "__vdso_clock_gettime"
.Lname_gettimeofday: .asciz "__vdso_gettimeofday"
.Lname_time: .asciz "__vdso_time"
.Lstrings_end:

# int clock_gettime(clockid_t id, struct timespec *time)
.balign 16
.Lclock_gettime:
    cmp edi, 31
    ja .Lcpu_time
    mov eax, {WALL_IDS} | {STEADY_IDS}
    bt eax, edi
    jnc .Lcpu_time
    mov eax, {STEADY_IDS}
    bt eax, edi
    setc dil
    push rsi
    call .Lnow
    pop rsi
    mov [rsi], rax
    mov [rsi + 8], rdx
    xor eax, eax
    ret
.Lcpu_time:
    jmp [rip + .Ldata + {KERNEL_CLOCK_GETTIME}]

# int gettimeofday(struct timeval *time, struct timezone *zone)
.Lgettimeofday:
    test rsi, rsi
    jz .Lno_zone
    mov qword ptr [rsi], 0
.Lno_zone:
    push rdi
    xor edi, edi
    call .Lnow
    pop rdi
    test rdi, rdi
    jz .Lno_timeval
    mov [rdi], rax
    mov eax, edx
    xor edx, edx
    mov ecx, 1000
    div ecx
    mov [rdi + 8], rax
.Lno_timeval:
    xor eax, eax
    ret

# time_t time(time_t *seconds)
.Ltime:
    push rdi
    xor edi, edi
    call .Lnow
    pop rdi
    test rdi, rdi
    jz .Lno_seconds
    mov [rdi], rax
.Lno_seconds:
    ret

# Takes 0 for the wall clock or 1 for the steady clock in dil. These are also the IDs of the real clocks.
# Returns the seconds in rax and the nanoseconds in rdx.
.Lnow:
    push rbx
    push rbp
    sub rsp, 24
    movzx ebx, dil
.Lretry:
    mov rbp, [rip + .Ldata + {SEQUENCE}]
    test bpl, 1
    jnz .Lbeing_changed

    mov edi, ebx
    mov rsi, rsp
    call [rip + .Ldata + {KERNEL_CLOCK_GETTIME}]
    imul rdi, [rsp], 1000000000
    add rdi, [rsp + 8]

    # FalseClock::at. rsi points to since, start, rate, strobe and period.
    lea rsi, [rip + .Ldata + {CLOCKS}]
    imul eax, ebx, {CLOCK_SIZE}
    add rsi, rax
    sub rdi, [rsi]
    mov rax, rdi
    imul qword ptr [rsi + 16]
    shrd rax, rdx, 32
    add rax, [rsi + 8]
    mov r8, rax
    mov rcx, [rsi + 32]
    test rcx, rcx
    jz .Lcomputed
    mov rax, rdi
    cqo
    idiv rcx
    test al, 1
    jnz .Lcomputed
    add r8, [rsi + 24]
.Lcomputed:
    cmp rbp, [rip + .Ldata + {SEQUENCE}]
    jne .Lretry

    # The first reading after a change is reported to the tracer, by a call that the kernel then refuses.
    lea rsi, [rip + .Ldata + {READ_AT}]
    cmp [rsi + 8 * rbx], rbp
    je .Lnoted
    mov [rsi + 8 * rbx], rbp
    mov edi, ebx
    xor esi, esi
    mov rdx, rbp
    mov eax, {CLOCK_GETTIME}
    syscall
.Lnoted:
    mov rax, r8
    xor edx, edx
    mov ecx, 1000000000
    div rcx
    add rsp, 24
    pop rbp
    pop rbx
    ret
.Lbeing_changed:
    mov eax, {SCHED_YIELD}
    syscall
    jmp .Lretry

# A call whose arguments the tracer has changed returns here, and gets the original ones from the stack.
# Like the call itself, this changes only rcx. The kernel goes back to `syscall` if it restarts the call.
.org .Lbase + {RESTORE} - 2
    syscall
    pop rdi
    pop rsi
    pop rdx
    pop r10
    pop r8
    pop r9
    pop rcx
    lea rsp, [rsp + {REST_OF_FRAME}]
    jmp rcx

.org .Ldata
.popsection
