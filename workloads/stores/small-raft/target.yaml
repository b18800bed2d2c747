# A plain Raft in one Python file, as a subject for `splitbrain explore`. It shares no code with the
# built-in store, and has no hooks for tests. We wrote it and its two bugs ourselves.
name: small-raft
about: a plain Raft store in Python, in which a forgotten vote or the figure 8 bug can be turned on
set:
  bug:
    values: [forgotten-vote, figure-8]
    about: a restarted node has its term but not its vote; or a leader commits old entries by counting copies
  value-size: { about: "the number of bytes to which clients pad each value" }
run: python3 {folder}/server.py {node} {client} {peer} {others.node}={others.dial} {data} [{bug}]
include: [server.py]
install: install Python 3
progress: true
on-disk: { log: wal }
refuses:
  wipe: a Raft member must not come back under its old name without its data
  disk-flip: its log has no checksums
  disk-truncate: it cannot detect that synced entries are missing
  disk-rollback: it cannot detect that synced entries are missing

status: { GET: /status }
role: /role
leader: /leader
epoch: /term
applied: /applied
committed: /committed

http:
  read: { POST: /, body: { op: read, key: "{key}", local: "{consistency}" }, value: /value }
  list: { POST: /, body: { op: list, key: "{key}", local: "{consistency}" }, values: /values }
  write: { POST: /, body: { op: write, key: "{key}", value: "{value}" } }
  compare-and-set:
    POST: /
    body: { op: swap, key: "{key}", expect: "{expect}", value: "{value}" }
    done: { /written: true }
    value: /value
    create: {}
consistency: { linearizable: false, local: true }
fails: [{ /error: not the leader }]
redirect: /leader

explore:
  guarantees:
    - nodes: [3, 1, 4, 5]
      except: { "disk-*": &storage it is an example of the protocol and has no careful storage, power-failure: *storage }
