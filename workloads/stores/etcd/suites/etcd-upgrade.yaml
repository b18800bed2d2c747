# A rolling upgrade of etcd under load, with the leader last. This follows "Upgrade etcd from 3.4 to 3.5" in
# the manual. `etcd` is the old version, and `etcd@3.5` the new one.
suite: etcd-upgrade
target: etcd
defaults: { clients: 9, rate: 200, duration: 16s, timeout: 1500ms }
tests:
  - name: one-after-the-other
    workload: { register: { keys: 8 } }
    faults:
      - restart: { node: all, set: { version: "3.5" }, apart: 1s, at: 2s }
    gates: { lost-writes: "= 0", leader-changes: "<= 2", unavailability: "<= 3s" }

  # The leader is killed while two versions are running.
  - name: mixed-versions
    workload: { set: { lists: 0 } }
    faults:
      - restart: { node: follower, set: { version: "3.5" }, at: 2s }
      - kill: { node: leader, at: 5s, for: 2s }
    gates: { lost-writes: "= 0" }
