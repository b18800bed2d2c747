# The loads of the conformance test. Each makes many clients use the same few keys at once.
suite: conformance
defaults: { clients: 12, rate: max, duration: 2s, timeout: 2s }
tests:
  - { name: register, workload: { register: { keys: 2, compare-and-sets: 0 } } }
  # Clients race to create each key, where the store has no row or document to lock yet.
  - { name: compare-and-set, workload: { register: { keys: 16, reads: 20, compare-and-sets: 60 } }, clients: 32 }
  - { name: deletes, workload: { deletes: { keys: 4 } }, rate: 200 }
  - { name: set, workload: { set: { lists: 20 } }, rate: 100 }
  - { name: increment, workload: { counter: { keys: 2 } } }
  - { name: add, workload: { counter: { keys: 2, sums: false } } }
  - { name: append, workload: { append: { keys: 10 } }, rate: 200 }
  # A message queue cannot be read to its end while clients write.
  - { name: append-only, workload: { append: { keys: 2, elements: 500, reads: 0 } }, rate: 200 }
  - { name: transactions, workload: { append: { steps: 3, reads: 70 } }, clients: 4 }
  - { name: bank, workload: bank, clients: 4 }
  - { name: batch, workload: batch, rate: 100 }
  - { name: siblings, workload: { siblings: { keys: 4 } }, consistency: eventual=siblings }
  - { name: session-reads, workload: { sessions: { sessions: 20, consistency: session } }, rate: 200 }
  - { name: bounded-reads, workload: bounded-reads, rate: 200 }
  - { name: lock, workload: { lock: { locks: 8, ttl-ms: 3000, fencing: false } }, rate: 200, duration: 4s }
  - { name: fencing, workload: { lock: { locks: 8, ttl-ms: 3000, late: 0 } }, rate: 200, duration: 4s }
  - { name: watch, workload: watch, rate: 200 }
  - { name: log, workload: log, rate: 200 }
