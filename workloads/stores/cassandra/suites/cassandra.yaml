# Cassandra at the consistency levels ONE and QUORUM, with a wrong clock, and with lightweight transactions.
# Reads at ONE can be stale. QUORUM is linearizable only with read repair and with one clock.
suite: cassandra
target: { cassandra: { reads: quorum, writes: quorum, timestamps: client } }
# A request to an isolated node blocks its client, so there are many clients.
defaults: { clients: 30, rate: 30, duration: 14s, timeout: 3s }
tests:
  - name: node-cut-off-at-one
    target: { set: { reads: one, writes: one } }
    consistency: eventual
    conflicts: last-writer-wins
    workload: { register: { keys: 30, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: n1, scope: peers, at: 3s, for: 9s } }]

  # After a write to a key has timed out at the isolated node, that node returns it, which `regular`
  # allows. So the run needs many keys. On a busy machine a replica can also lag without any fault.
  - name: canary-node-cut-off
    target: { set: { reads: one } }
    consistency: regular
    rate: 50
    duration: 11s
    workload: { register: { keys: 30, reads: 70, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: n1, scope: peers, at: 2s, for: 8s } }]
    expect: { fail-without-faults: stale-read }
    control: { set: { reads: quorum } }

  # The isolated node keeps writes that timed out. After the heal it returns them, and the other nodes
  # return the older values until its hints are replayed. So hints are flushed late here, and most
  # operations are reads, which overwrite nothing. A write in progress can do the same without any fault.
  # After a cut that drops packets, TCP would stay silent until the next cut, so these cuts stall.
  - name: canary-writes-time-out
    target:
      set:
        read-repair: none
        options: >-
          -Dcassandra.settings.hints_flush_period=25s -Dcassandra.settings.write_request_timeout=1s
          -Dcassandra.settings.read_request_timeout=1s
    clients: 90
    rate: 60
    duration: 37s
    workload: { register: { keys: 40, reads: 85, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: n1, scope: peers, action: stall, at: 2s, every: 7s, for: 4s } }]
    gates: { convergence: "<= 60s" }
    expect: { fail-without-faults: stale-read }
    control: { set: { read-repair: blocking } }

  # Writes that n1 coordinates get timestamps in the future, and win against later writes. With
  # internode_timeout it would also drop the messages of the others as expired.
  - name: canary-clock-ahead
    target: { set: { timestamps: server, internode-timeout: false } }
    consistency: regular
    rate: 20
    duration: 10s
    workload: { register: { keys: 12, compare-and-sets: 0 } }
    faults: [{ clock-jump: { node: n1, by: 1m, at: 2s, for: 5s } }]
    expect: { fail: lost-write }
    control: { set: { timestamps: client } }

  # With the periodic sync, the killed node can lose a write that it has acknowledged. No node has a hint
  # for that write, so only a repair would make the replicas equal.
  - name: lightweight-transactions
    target: { set: { lwt: true, sync: batch } }
    clients: 12
    rate: 12
    duration: 30s
    workload: { register: { keys: 6 } }
    faults:
      - partition: { isolate: n1, scope: peers, at: 4s, for: 6s }
      - kill: { node: n2, at: 15s, for: 2s }
