# Three Patroni pods, whose leader lock is in the API server. The primary is cut off from both.
suite: patroni-kubernetes
target:
  like: postgres
  failover: automatic
  kubernetes: { context: staging, namespace: test, pods: app=pg, port: 5432,
                url: "postgres://postgres:{env.PGPASSWORD}@{client}/postgres" }
tests:
  - name: primary-cut-off
    workload: append
    clients: 9
    rate: 40
    duration: 30s
    timeout: 2s
    faults:
      - partition: { isolate: leader, scope: peers+services, at: 3s, for: 18s }
