# A node loses its disk and recovers all its data from the others.
suite: wipe
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 6s, timeout: 1s }
tests:
  # The old leader gets the data from its successor.
  - name: leader
    workload: set
    faults:
      - wipe: { node: leader, at: 1500ms, for: 1s }
    gates: { recovery: "<= 6s", lost-writes: "= 0" }

  # The follower gets the data from its leader. The leader does not count its confirmations until it
  # has caught up. After that they must count: the leader is killed, and the remaining nodes need
  # each other.
  - name: follower
    workload: { register: { keys: 8 } }
    duration: 9s
    faults:
      - wipe: { node: follower, at: 1s, for: 1s }
      - kill: { node: leader, at: 6s, for: 1s }
    gates: { recovery: "<= 6s", lost-writes: "= 0" }
