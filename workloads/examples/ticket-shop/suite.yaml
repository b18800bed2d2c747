# A ticket shop on PostgreSQL. It sells seats twice after a failover, unless replication is synchronous:
#
#   splitbrain install postgres && pip install -r requirements.txt
#   splitbrain run suite.yaml --only asynchronous    # fails
#   splitbrain run suite.yaml --only synchronous     # passes
suite: ticket-shop
target: postgres
defaults: { clients: 3, duration: 14s }
tests:
  # The primary loses its standbys, and then dies. An operator promotes a standby.
  - name: asynchronous
    workload: { commands: { in: . } }
    faults: &failover
      - partition: { isolate: n1, scope: peers, at: 2s, for: 4s }
      - kill: { node: n1, at: 4s, for: 8s }
      - promote: { node: follower, at: 4500ms, for: 2s }

  - name: synchronous
    target: { set: { synchronous: "ANY 1 (n1, n2, n3)" } }
    workload: { commands: { in: . } }
    faults: *failover
