# OpenLDAP with three providers that all accept writes. New entries survive partitions and kills. Values that
# are added to one entry need delta-syncrepl. Nothing protects against a wrong clock, so those controls have
# a single server.
suite: openldap
target: { like: openldap, timeouts: { settle: 10s } }
consistency: eventual
conflicts: last-writer-wins
defaults: { clients: 6, rate: 30, duration: 7s, timeout: 3s }
tests:
  - name: provider-cut-off
    workload: { set: { lists: 0 } }
    faults: [{ partition: { isolate: n1, at: 2s, for: 3s } }]

  - name: provider-killed
    workload: { set: { lists: 0 } }
    faults: [{ kill: { node: n1, at: 2s, for: 2s } }]

  # Clients add values to one entry, like members to a group. Plain syncrepl copies the whole entry.
  - name: canary-one-entry-cut-off
    target: { set: { sets: values } }
    workload: { set: { lists: 0 } }
    faults: [{ partition: { isolate: n1, at: 2s, for: 3s } }]
    expect: { fail-without-faults: lost-write }
    control: { set: { syncdata: accesslog } }

  # The other providers ignore changes of n1 that are older than the last one that they got from it. When n1
  # restarts, it concludes that they have deleted these entries.
  - name: canary-clock-set-back
    workload: { set: { lists: 0 } }
    duration: 9s
    faults:
      - clock-jump: { node: n1, by: 1m, to: back, at: 1s, for: 3s }
      - stop: { node: n1, at: 5s, for: 1s }
    expect: { fail: lost-write }
    control: { openldap: { nodes: 1 } }

  # A provider overwrites a value from the future, but its change is older, so n1 ignores it.
  # Concurrent writes sometimes diverge with correct clocks too (the suite openldap-conflicts).
  - name: canary-clock-ahead
    workload: { register: { keys: 20, compare-and-sets: 0 } }
    faults: [{ clock-jump: { node: n1, by: 1m, at: 1s, for: 5s } }]
    expect: { fail-without-faults: divergence }
    control: { openldap: { nodes: 1 } }
