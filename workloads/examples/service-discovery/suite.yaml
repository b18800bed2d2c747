# Service discovery on etcd. Each instance registers a key that expires, and watches the keys of the others.
# The test `correct` passes, and each of the other two has a common mistake.
suite: service-discovery
target:
  name: instance
  nodes: 3
  services: { db: etcd }
  run: python3 instance.py {node} {client} {db.client}
  set: { mistake: { values: [registers-once, skips-ahead] } }
  env: { MISTAKE: "{mistake}" }
defaults: { duration: 10s }
tests:
  # n1's key expires while it is cut off. It also misses n2's restart, which etcd then compacts away.
  - name: correct
    workload: commands
    faults: &outage
      - partition: { isolate: n1, scope: peers+services, at: 1s, for: 7s }
      - kill: { node: n2, at: 2s, for: 500ms }
  - { name: registers-once, workload: commands, faults: *outage, target: { set: { mistake: registers-once } } }
  - { name: skips-ahead, workload: commands, faults: *outage, target: { set: { mistake: skips-ahead } } }
