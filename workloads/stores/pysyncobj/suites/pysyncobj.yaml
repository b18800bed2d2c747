# Reproduces published bugs in PySyncObj 0.3.11, Debian's version. docs/bugs.md lists them.
suite: pysyncobj
target: pysyncobj
defaults: { clients: 9, rate: 60, duration: 12s, timeout: 2s }
tests:
  # The followers have not heard of the last commits. The new leader sends its lower commit index to the
  # old one. Not every cut meets such commits.
  - name: successor-knows-less
    workload: set
    duration: 34s
    faults:
      - delay: { node: all, by: 100ms, at: 500ms, for: 32s }
      - partition: { isolate: leader, direction: outbound, action: stall, scope: peers, at: 2s, every: 6s, for: 3s }

  # The first kill raises the term. After the second all nodes have forgotten it, and n3 comes back late
  # with entries of a higher term than those that the others have committed since.
  - name: all-restarted
    workload: set
    duration: 18s
    faults:
      - kill: { node: leader, at: 1s, for: 2s }
      - kill: { node: n1, at: 6s, for: 300ms }
      - kill: { node: n2, at: 6s, for: 300ms }
      - kill: { node: n3, at: 6s, for: 5s }
