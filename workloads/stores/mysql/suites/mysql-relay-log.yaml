# A semi-synchronous MySQL replica confirms commits that it has not synced. docs/stores/mysql.md explains the results.
suite: mysql-relay-log
target: { mysql: { nodes: 2, semi-sync: 1, semi-sync-timeout: 3600000, replica-delay: 2 } }
tests:
  # The replica's disk stalls, the source is killed, and the replica loses power. It is promoted when it has
  # started again. It applies commits late, so that the newest are only in its relay log.
  - name: replica-loses-power
    workload: { set: { lists: 0 } }
    clients: 4
    rate: 60
    duration: 40s
    stop: after-faults
    faults:
      - power-failure: { node: n2, at: 3s, for: 1s }
      - kill: { node: n1, at: 3500ms, until: { other-leader: true }, at-most: 36s }
      - promote: { node: n2, trigger: { event: fault-healed, match: power-failure, delay: 1s }, at-most: 32s, for: 1s }
    expect: { fail: lost-write }
    control: { set: { options: --sync-relay-log=1 } }
