# One etcd member's files are damaged while it is down. It must reject them or recover the data from the
# others. The database has no checksums, so a changed digit in it is served, and the last test fails.
suite: etcd-damage
target: etcd
defaults: { clients: 9, rate: 100, duration: 8s, timeout: 1500ms }
tests:
  - name: bit-of-the-log
    workload: { set: { lists: 20 } }
    faults: [{ disk-flip: { node: follower, files: log, at: 2s, for: 1s } }]
  - name: log-cut-short
    workload: { set: { lists: 20 } }
    faults: [{ disk-truncate: { node: follower, files: log, at: 2s, for: 1s } }]
  - name: database-cut-short
    workload: { set: { lists: 20 } }
    faults: [{ disk-truncate: { node: follower, files: data, at: 2s, for: 1s } }]
  - name: old-database
    workload: { set: { lists: 20 } }
    faults: [{ disk-rollback: { node: follower, age: 1s, files: data, at: 2s, for: 1s } }]
  - name: old-copy-of-everything
    workload: { set: { lists: 20 } }
    faults: [{ disk-rollback: { node: follower, age: 1s, at: 2s, for: 1s } }]
  - name: digit-of-the-database
    workload: { set: { lists: 20 } }
    faults: [{ disk-flip: { node: follower, files: data, of: digits, at: 2s, for: 1s } }]
