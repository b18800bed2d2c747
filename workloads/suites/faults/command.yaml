# A node's open file limit is set too low, as by an operator's mistake, so it stops accepting
# connections. `prlimit` is part of util-linux.
suite: command
target: store
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  - name: leader-out-of-files
    workload: { register: { keys: 8 } }
    faults:
      - command:
          node: leader
          inject: "prlimit --pid {pid} --nofile=12:"
          heal: "prlimit --pid {pid} --nofile=512:"
          proof: sh -c 'prlimit --pid {pid} --nofile --output=SOFT --noheadings | grep -qw 12'
          at: 2s
          for: 1500ms
