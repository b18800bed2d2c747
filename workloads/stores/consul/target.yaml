# Consul 1.7: three servers, without client agents. Sources: the manual (https://developer.hashicorp.com/consul,
# "Consistency Modes" and "Sessions") and experiments. A server advertises its listen ports and gossips over
# UDP, so each needs its own network namespace.
name: consul
about: Consul's key-value store and locks, replicated with Raft
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  program: { default: consul, about: "the agent, such as `/usr/bin/consul`" }
  reads:
    default: default
    values: [default, consistent, stale]
    about: the read consistency mode
  session-checks:
    default: serfHealth
    values: [serfHealth, none]
    about: "whether a session, and with it a lock, ends when gossip declares its node failed"
  lock-delay: { default: 15s, about: "how long a lock cannot be acquired after the session that held it has ended" }
  tokens:
    default: checked
    values: [checked, ignored]
    about: "whether the resource behind a lock refuses a write with an old fencing token"
  snapshot-entries:
    default: "16384"
    about: "raft_snapshot_threshold and raft_trailing_logs: the entries between snapshots, and the older ones that the log retains"
  snapshot-interval: { default: 30s, about: "raft_snapshot_interval: how often a server checks whether a snapshot is due" }
  value-size: { about: "the number of bytes to which clients pad each value" }
  spares: { values: ["1", "2"], about: "number of spare nodes that `membership` can add" }
survives: power-failure
run: "{program} agent -config-file {folder}/consul.hcl [-retry-join {others.gossip}]..."
spare: "{program} agent -config-file {folder}/consul.hcl -bootstrap-expect 0"
ports: [gossip]
links: namespaces
include: [consul.hcl, members.sh, probes.sh]
timeouts: { start: 60s }
crash: ["panic:", "fatal error:"]
on-disk: { log: raft/raft.db, snapshot: "raft/snapshots/*/state.bin" }
snapshots: { set: { snapshot-entries: "50", snapshot-interval: 200ms }, log: Installed remote snapshot }
version: "{program} version"
console: curl http://{client}/v1/kv/?recurse
package: consul

status: { GET: /v1/agent/self }
role: /Stats/raft/state
leader: /Stats/consul/leader_addr
epoch: /Stats/raft/term
applied: /Stats/raft/applied_index
committed: /Stats/raft/commit_index

# "Add and remove servers" in the manual. Autopilot gives a new server its vote.
members: { command: "sh {folder}/members.sh list {client}" }
voters: /voters
learners: /learners
add: { PUT: "/v1/agent/join/{member.gossip}" }
remove: { command: "sh {folder}/members.sh remove {client} {member.client} {member.node}" }
exits-when-removed: [0]
rejoin-empty: true
restore:
  save: "{program} snapshot save -http-addr {client} {backup}"
  after: ["{program} snapshot restore -http-addr {client} {backup}"]

driver: >-
  splitbrain-consul --reads {reads} --session-checks {session-checks} --lock-delay {lock-delay} --tokens {tokens}
  [--value-size {value-size}]
can: [compare-and-set, delete, atomic-list, local-read, lock, fencing-token]
conformance:
  - { set: { lock-delay: 0s }, loads: [deletes, set, fencing] }
  - { set: { reads: consistent, session-checks: none, tokens: ignored, lock-delay: 0s }, loads: [lock] }
  - { set: { reads: stale, value-size: "50000" }, loads: [compare-and-set] }

tasks:
  snapshot:
    steps: ["curl -fsS -m 5 -o {folder}/saved.snapshot http://{client}/v1/snapshot?stale"]
    # The server's `last_snapshot_index` also changes with its periodic snapshots.
    observe: sh -c 'cksum "$0" 2>/dev/null || echo none' {folder}/saved.snapshot
explore:
  set: { reads: consistent }
  guarantees:
    # A session lasts at least 10 s, which is longer than most plans.
    - nodes: [3, 1, 4, 5]
      workloads: [register, set, deletes]
      except:
        disk-flip: the log has no checksums
        wipe: a Raft member must not come back under its old name without its data

# docs/bugs.md describes this.
bugs:
  - { symptoms: stale-read, tests: [late-responses], versions: ["1.7"], issue: VerifyLeader counts responses to earlier heartbeats }
