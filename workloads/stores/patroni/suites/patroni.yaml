# PostgreSQL with Patroni. Each client uses one node, even if it is not the leader. agent-1 is the agent of n1,
# the first primary. docs/stores/patroni.md explains the results.
suite: patroni
target: { patroni: { agent: sidecar } }
defaults: { clients: 9, rate: 200, duration: 13s, timeout: 1s }
tests:
  # The primary's agent is killed, so nothing demotes its server. Another node is promoted when the leader
  # key expires, and there are two primaries until the agent restarts.
  - name: agent-killed
    # Strictness has an effect only with the synchronous mode of the control.
    target: { set: { synchronous-mode-strict: true } }
    workload: { set: { lists: 0 } }
    faults:
      - kill: { node: agent-1, at: 1s, until: { other-leader: true, acknowledged: 200 }, at-most: 10s }
    expect: { fail: lost-write }
    control: { set: { synchronous-mode: true } }
