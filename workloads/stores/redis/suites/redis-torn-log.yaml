# The power fails while a write is appended to the log: the file has grown, but a sector is missing. Redis
# then refuses to start, so this test fails. `splitbrain explore --crash-images` found it.
suite: redis-torn-log
target: { redis: { nodes: 1, appendonly: "yes", sync: always } }
defaults: { clients: 3, rate: 100, duration: 3s }
tests:
  - name: end-of-log-torn
    workload: { set: { lists: 0 } }
    faults:
      - disk-torn:
          node: source
          only-contents: true
          seed: 1
          trigger: { event: file-sync, match: "*.incr.aof" }
          for: 250ms
