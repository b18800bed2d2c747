# Two-phase commit across two PostgreSQL servers. The coordinator dies twice: after `PREPARE TRANSACTION`, and after its
# first `COMMIT PREPARED`. The test `decisions-in-memory` then loses money, and `decisions-on-disk` does not.
suite: two-phase-commit
target:
  name: coordinator
  nodes: 1
  services:
    east: &bank { postgres: { options: -c max_prepared_transactions=10 } }
    west: *bank
  run: python3 coordinator.py {data}
  ready: { log: ready }
  set: { decisions: { default: on-disk, values: [on-disk, in-memory] } }
  env: { DECISIONS: "{decisions}", EAST: "{east.client}", WEST: "{west.client}" }
defaults: { duration: 8s }
tests:
  - name: decisions-on-disk
    workload: &check { commands: { env: { EAST: "{east.client}", WEST: "{west.client}" } } }
    faults: &crashes
      - kill: { node: n1, trigger: { event: request, node: west, match: PREPARE TRANSACTION }, at: 1s, for: 500ms }
      - kill: { node: n1, trigger: { event: request, node: east, match: COMMIT PREPARED }, at: 4s, for: 500ms }
  - { name: decisions-in-memory, workload: *check, faults: *crashes, target: { set: { decisions: in-memory } } }
