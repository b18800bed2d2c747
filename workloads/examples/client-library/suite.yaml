# Tests redis-py rather than Redis. With its default retries, the library repeats an increment whose reply was lost.
suite: client-library
target:
  name: redis-py
  nodes: 1
  package: redis
  run: redis-server --bind {client.host} --port {client.port} --protected-mode no --appendonly yes --appendfsync always --dir {data}
  before: ["mkdir -p {data}"]
  set: { retries: { default: default, values: [default, none] } }
  driver: python3 driver.py {retries}
  can: [increment]
defaults: { clients: 2, rate: 20, duration: 5s }
tests:
  - name: default-retries
    workload: counter
    faults: &lost-replies
      - reset: { node: source, scope: clients, trigger: { event: request, match: INCRBY }, every: 1s, for: 10ms }
  - { name: no-retries, workload: counter, faults: *lost-replies, target: { set: { retries: none } } }
