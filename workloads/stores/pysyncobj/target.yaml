# A small key-value store on PySyncObj, the Raft library that Patroni can use. A node has one address for
# all its peers, which is also its name.
name: pysyncobj
about: a key-value store on the Raft library PySyncObj
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  snapshot-entries: { default: "5000", about: the log length at which a node takes a snapshot }
  value-size: { about: "the number of bytes to which clients pad each value" }
run: /usr/bin/python3 {folder}/server.py {client} {peer} {advertised} {others.advertised} {data} {snapshot-entries}
include: [server.py]
version: /usr/bin/python3 -c "import pysyncobj.version as v; print(v.VERSION)"
package: pysyncobj
progress: true
on-disk: { log: journal, snapshot: dump, metadata: journal.meta }
snapshots: { set: { snapshot-entries: "50" } }
refuses:
  wipe: a Raft member must not come back under its old name without its data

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

explore:
  # Debian 12 has 0.3.11, which forgets its term and its vote at every restart (docs/bugs.md).
  set: { version: 0.3.17 }
  guarantees:
    # Our server needs at least one peer.
    - nodes: [3, 5]
      except: { "disk-*": &storage the journal is a mapped file without syncs or checksums, power-failure: *storage }

# Seen in 0.3.17; docs/bugs.md describes them.
bugs:
  - { symptoms: divergence, log: truncating already-applied log entries, versions: ["0.3"], issue: a follower can apply an entry that is later replaced }
  - { symptoms: settled, tests: [long-partition, late-responses, short-reign], versions: ["0.3"], issue: a deposed leader is slow to catch up }
