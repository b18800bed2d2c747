# One bit flips on each NATS server's disk, each time in a different message. Two intact copies of
# every message remain, so nothing may be lost. Version 2.9.10 loses everything, and 2.10.27 passes.
# Jepsen found such losses in 2.12.1 too: https://github.com/nats-io/nats-server/issues/7549
suite: nats-damage
target: { nats: { reads: leader } }
defaults: { clients: 9, rate: 150, duration: 9s, timeout: 1500ms }
tests:
  - name: a-bit-on-each-disk
    # With many keys few messages are replaced. Damage to a replaced message has no effect.
    workload: { register: { keys: 5000, reads: 5, compare-and-sets: 0 } }
    faults:
      - disk-flip: { node: n1, files: data, of: digits, seed: 100, at: 3s, for: 500ms }
      - disk-flip: { node: n2, files: data, of: digits, seed: 200, at: 5s, for: 500ms }
      - disk-flip: { node: n3, files: data, of: digits, seed: 300, at: 7s, for: 500ms }
