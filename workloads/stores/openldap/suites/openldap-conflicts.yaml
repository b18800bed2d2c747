# Several providers change the same entries, with correct clocks. OpenLDAP 2.5.13 fails these tests often, but
# not always, so use `--repeat 5`. We found no setting that passes, so there are no controls.
suite: openldap-conflicts
target: { like: openldap, timeouts: { settle: 10s } }
consistency: eventual
defaults: { timeout: 3s }
tests:
  - name: concurrent-writes
    workload: { register: { keys: 20, compare-and-sets: 0, reads: 10 } }
    conflicts: last-writer-wins
    clients: 9
    rate: 200
    duration: 3s

  - name: deletes-cut-off
    workload: { deletes: { keys: 20 } }
    conflicts: any-concurrent
    clients: 6
    rate: 40
    duration: 8s
    faults: [{ partition: { isolate: n1, at: 2s, for: 4s } }]
