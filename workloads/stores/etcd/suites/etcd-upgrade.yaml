# The members of an etcd cluster are upgraded to another version, one after the other and the leader last,
# while clients go on. This is how the page "Upgrade etcd from 3.4 to 3.5" of its manual tells operators to
# do it. `etcd` is the old version, and `etcd-3.5` the new one.
suite: etcd-upgrade
target: etcd
defaults: { clients: 9, rate: 200, duration: 16s, timeout: 1500ms }
runs:
  - name: one-after-the-other
    workload: { register: { keys: 8 } }
    faults:
      - upgrade: { node: all, to: etcd-3.5, back: false, apart: 1s, at: 2s, for: 12s }
    gates: { lost-writes: "= 0", leader-changes: "<= 2", unavailability: "<= 3s" }

  # Two versions together, and the leader dies.
  - name: mixed-versions
    workload: { set: { lists: 0 } }
    faults:
      - upgrade: { node: follower, to: etcd-3.5, back: false, at: 2s, for: 10s }
      - kill: { node: leader, at: 5s, for: 2s }
    gates: { lost-writes: "= 0" }
