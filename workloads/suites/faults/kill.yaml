# SIGKILL: to the leader, to several nodes at once, and to a node in the middle of a replication
# chain.
suite: kill
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
tests:
  - name: leader
    workload: { register: { keys: 8 } }
    faults:
      - kill: { node: leader, when: { acknowledged: 30 }, for: 1s, at-most: 4s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # First as many of five nodes as the cluster can lose, and then a majority.
  - name: minority-then-majority-at-once
    target: { store: { nodes: 5, profile: raft } }
    workload: set
    duration: 8s
    faults:
      - kill: { node: minority, at: 1s, for: 1s }
      - kill: { node: majority, at: 4s, for: 500ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # Every new leader is killed, and a follower besides. `keep` makes sure that a majority of nodes
  # has no fault.
  - name: one-leader-after-the-other
    target: { store: { nodes: 5, profile: raft } }
    workload: { register: { keys: 8 } }
    duration: 11s
    faults:
      - kill: { node: leader, follow: leader, at: 1s, for: 5s }
      - kill: { node: follower, keep: majority, at: 2s, for: 3s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # Followers answer with the leader's address instead of forwarding requests, and the clients
  # follow.
  - name: redirected
    target: { store: { nodes: 3, profile: raft, set: { routing: redirect } } }
    workload: { register: { keys: 8 } }
    faults:
      - kill: { node: leader, at: 1500ms, for: 500ms }
    gates: { lost-writes: "= 0" }

  # Entries travel from follower to follower. One follower is killed, and the leader serves the one
  # after it.
  - name: chain-broken
    target: { store: { set: { topology: chain } } }
    workload: set
    faults:
      - kill: { node: follower, at: 1500ms, for: 1500ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
