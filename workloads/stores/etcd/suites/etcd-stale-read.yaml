# Reproduces a known etcd bug. Before 3.4.42, 3.5.28 and 3.6.9 this test fails with stale reads
# (https://github.com/etcd-io/etcd/issues/20418). docs/stores/etcd.md explains the plan.
suite: etcd-stale-read
target: { etcd: { nodes: 3 } }
# Requests wait for seconds. With fewer clients, the old leader would get its reads in bursts.
defaults: { clients: 300, rate: 21, duration: 61s, timeout: 4s }
tests:
  - name: followers-answer-late
    workload: { register: { keys: 1, reads: 65, compare-and-sets: 35 } }
    stop: on-violation
    faults:
      - delay: { node: leader, direction: inbound, by: 5s, ramp: 4s, at: 1s, every: 15s, for: 11s }
      - partition: { one-way: { node: leader, direction: outbound }, action: stall, at: 7500ms, every: 15s, for: 5s }
