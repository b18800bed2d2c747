# PostgreSQL with Patroni. Each client stays at one node, whoever leads. n5 is the agent of n1, the first
# primary. docs/stores/patroni.md explains the results.
suite: patroni
target: patroni
defaults: { clients: 9, rate: 200, duration: 13s, timeout: 1s }
runs:
  # The agent of the primary dies, and its server lives on: nobody demotes it. Another node is promoted
  # when the key of the leader expires. So there are two primaries until the agent is back.
  - name: agent-killed
    # Strictness has an effect only with the synchronous mode of the control.
    target: { set: { synchronous-mode-strict: true } }
    workload: { set: { lists: 0 } }
    faults:
      - kill: { node: n5, at: 1s, until: { other_leader: true, acknowledged: 200 }, at_most: 10s }
    expect: { fail: lost-write }
    control: { set: { synchronous-mode: true } }
