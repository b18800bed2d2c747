# One system call waits or fails.
suite: syscall
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  - name: a-sync-of-the-leader-waits
    workload: set
    faults:
      - syscall: { trigger: { event: file-sync, node: leader, nth: 10 }, for: 1s }
    gates: { lost-writes: "= 0" }

  - name: a-write-of-a-follower-fails
    workload: set
    faults:
      - syscall: { error: ENOSPC, trigger: { event: file-write, node: follower }, for: 1s }
    gates: { lost-writes: "= 0" }
