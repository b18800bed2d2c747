# PostgreSQL 14 and later: a primary and standbys with streaming replication. There is no automatic
# failover; operator.sh does what a person would do. Sources: "High Availability, Load Balancing, and
# Replication" and "pg_rewind" in the manual.
name: postgres
about: PostgreSQL with streaming replication; an operator promotes standbys
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  synchronous:
    about: "synchronous_standby_names, such as `ANY 1 (n1, n2, n3)`; replication is asynchronous without it"
  commit:
    default: "on"
    values: ["on", "off", local, remote_write, remote_apply]
    about: "synchronous_commit; with `off` the primary acknowledges before its disk has a write"
  return:
    default: rewind
    values: [rewind, as-is]
    about: how a primary comes back when a standby was promoted meanwhile
  topology:
    default: star
    values: [star, cascade]
    about: "whether each standby streams from n1, or from the node before it; a failover makes a star"
  recovery:
    values: [to-time, to-time-without-zone, to-end-of-archive]
    about: "if set, WAL is archived, and the restore drill recovers an early base backup this far"
  isolation:
    default: read-committed
    values: [serializable, repeatable-read, read-committed]
    about: the transaction isolation level
  clients:
    values: [stay]
    about: "with `stay`, no client moves to the primary, so standbys get their share of the read-only transactions"
  options: { about: "extra server options, such as `-c fsync=off`" }
  value-size: { about: "the number of bytes of padding that the server adds to each key's row" }
  password: { default: random, about: "the password, which may be empty; `random` is a new one for each run" }
survives: power-failure
run: sh {folder}/operator.sh start [{options}...]
when:
  clients: { stay: { routing: stay } }
  topology: { cascade: { vars: { UPSTREAM: "{previous.node}" } } }
  recovery:
    "*":
      after: ["sh {folder}/operator.sh tables", "sh {folder}/operator.sh base-backup"]
      backup: sh {folder}/operator.sh recover
one-by-one: first-start
before: ["sh {folder}/operator.sh prepare"]
after: ["sh {folder}/operator.sh tables"]
# The fast shutdown; SIGTERM would wait for the clients.
stop: SIGINT
exits: [0]
crash: ["PANIC:", "TRAP:"]
# Since version 15, the database `postgres` has OID 5.
on-disk: { log: "pg_wal/0*", data: "base/5/*", metadata: global/pg_control }
version: sh {folder}/version.sh
console: env PGPASSWORD={cluster.password} psql -h {client.host} -p {client.port} -U postgres
package: postgres
client-port: 5432

status: { driver: status }
role: /role
epoch: /timeline
applied: /applied
committed: /received
# No consensus: an old primary starts again in its old timeline, and a standby can be rewound.
invariants: []
seconds-behind: /behind
failover: operator
promote: { command: "sh {folder}/operator.sh promote {n1.folder}/.." }
backup: sh {folder}/operator.sh backup
restore:
  save: sh {folder}/operator.sh save {backup}
  before: ["sh {folder}/operator.sh prepare {backup}"]
refuses:
  wipe: an operator would have to copy the data of the primary again

driver: splitbrain-postgres --isolation {isolation}
can: [compare-and-set, delete, atomic-list, local-read, bounded-read, increment, list-append, transaction]
conformance:
  - { set: { isolation: serializable }, loads: [transactions] }
  - { set: { isolation: repeatable-read }, loads: [bank] }
  - { loads: [compare-and-set, deletes, set, increment, append, bounded-reads] }

include: [operator.sh, version.sh, postgresql.conf]
vars:
  DIR: "{folder}"
  NODE: "{node}"
  PASSWORD: "{cluster.password}"
  HOST: "{client.host}"
  PORT: "{client.port}"
  FIRST_HOST: "{n1.client.host}"
  FIRST_PORT: "{n1.client.port}"
  PEERS: "{others.node}={others.dial}..."
  SYNCHRONOUS: "{synchronous}"
  RETURN: "{return}"
  UPSTREAM: n1
  RECOVERY: "{recovery}"
  VALUE_SIZE: "{value-size}"

tasks:
  vacuum-full: { steps: ["sh {folder}/operator.sh vacuum"], observe: "sh {folder}/operator.sh files" }
explore:
  set: { synchronous: "ANY 1 (n1, n2, n3)", isolation: serializable, options: -c deadlock_timeout=20ms }
  guarantees:
    - name: serializable
      nodes: [3]
      except: &repair
        disk-flip: an operator has to copy a damaged standby again
    - { name: serializable-alone, nodes: [1], set: { synchronous: "" } }
    - name: snapshots-at-standbys
      nodes: [2]
      set: { isolation: repeatable-read, clients: stay, synchronous: "ANY 1 (n1, n2)" }
      consistency: snapshot-isolation
      workloads: [append]
      except: *repair

# docs/bugs.md describes these.
bugs:
  - symptoms: came-back
    versions: ["15"]
    tests: [disk-errors]
    under: [disk-error, power-failure]
    log: terminating walreceiver process due to administrator command
    issue: a failed sync and a power failure leave a hole in the WAL
  - { symptoms: no-crash, tests: [crash-images], log: '"postmaster.pid" is empty', versions: ["15"], issue: a crash during startup leaves postmaster.pid empty }
