# The power fails while disks are busy. Everything that was not synced is lost.
suite: power-failure
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  # A majority had synced every acknowledged write, so even all nodes may lose power at once.
  - name: all-at-once
    workload: set
    faults:
      - power-failure: { node: all, at: 2s, for: 200ms }
    gates: { recovery: "<= 5s", lost-writes: "= 0" }

  - name: leader
    workload: { register: { keys: 8 } }
    faults:
      - power-failure: { node: leader, down: 500ms, at: 2s, for: 300ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # The leader stays, so it must notice that the follower lost entries, and send them again.
  - name: follower
    workload: { register: { keys: 8 } }
    faults:
      - power-failure: { node: follower, down: 300ms, at: 2s, for: 700ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # This store syncs once per second, so the follower also lost entries that it had confirmed.
  # Nothing acknowledged is lost, because the other two nodes have it.
  - name: follower-synced-now-and-then
    target: { store: { nodes: 3, profile: raft, set: { fsync: interval 1s } } }
    workload: { register: { keys: 8 } }
    faults:
      - power-failure: { node: follower, down: 300ms, at: 2s, for: 700ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
