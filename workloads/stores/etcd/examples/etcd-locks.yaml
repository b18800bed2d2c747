# Locks on etcd. Each lock operation takes several requests, so this suite uses a driver, in Python.
suite: etcd-locks
target:
  name: etcd-locks
  like: etcd
  driver: python3 ./etcd_locks.py
  can: [lock, fencing-token, local-read]
defaults: { clients: 9, rate: 300, duration: 14s, timeout: 1500ms }
runs:
  # A lock is a key with a lease. etcd counts leases in whole seconds, and the shortest is two
  # seconds. The token is the revision at which the key was created, and the protected resource
  # compares it. Some holders sleep until their lease has expired, and then write anyway.
  - name: lock-leader-cut-off
    workload: { lock: { locks: 3, ttl-ms: 2000 } }
    faults:
      - partition: { isolate: leader, scope: peers, at: 3s, for: 4s }
    gates: { recovery: "<= 6s", lost-writes: "= 0" }
