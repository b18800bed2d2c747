# PostgreSQL with Patroni 3, which keeps a leader key in etcd and promotes a standby when the key expires.
# Sources: "Replication modes" and "DCS Failsafe Mode" in the manual (https://patroni.readthedocs.io), and
# experiments. A single etcd is enough, because to Patroni any failure of etcd is a timeout.
name: patroni
about: PostgreSQL with Patroni on etcd, which promotes standbys automatically
set:
  program: { default: patroni, about: "the agent, for example a different version" }
  ttl: { default: "5", about: "seconds until a failed leader is replaced; Patroni 3.2 and later require at least 20" }
  synchronous-mode:
    default: "false"
    values: ["false", "true"]
    about: whether a commit waits for a standby, and only such a standby is promoted (synchronous_mode)
  synchronous-mode-strict:
    default: "false"
    values: ["false", "true"]
    about: whether it then also waits when there is no standby (synchronous_mode_strict)
  failsafe-mode:
    default: "false"
    values: ["false", "true"]
    about: whether a primary continues without etcd while it reaches all members (failsafe_mode)
  agent:
    default: node
    values: [node, sidecar]
    about: "whether the agent is the node's main process, or a sidecar that a fault can hit alone"
services:
  etcd:
    run: >-
      etcd --name etcd --data-dir {data} --listen-client-urls http://{client} --advertise-client-urls http://{client}
      --listen-peer-urls unix://peer:1 --initial-advertise-peer-urls unix://peer:1 --initial-cluster etcd=unix://peer:1
      --bcrypt-cost 4
    # An agent that connects before this message exits at once.
    ready: { log: enabled capabilities for version }
run: sh {folder}/agent.sh
survives: power-failure
ports: [rest]
exits: [0]
# An agent exits if it cannot reach etcd when it starts. Patroni's systemd unit has `Restart=on-failure`.
exits-by-design: [1]
# After a crash of all nodes, the agents restart the servers only over several rounds of their loop.
timeouts: { settle: 60s }
when:
  agent:
    # The agent starts the server, which outlives it.
    sidecar:
      run: sleep infinity
      survives: nothing
      sidecars: { agent: "sh {folder}/agent.sh" }
      refuses:
        power-failure: &no-layer the agent starts PostgreSQL, and sidecars do not run on the file layer
        disk-torn: *no-layer
        disk-full: *no-layer
        disk-error: *no-layer
        disk-slow: *no-layer
before: ["sh {folder}/protect-etcd.sh"]
after: ["sh {folder}/create-tables.sh"]
crash: ["PANIC:", "TRAP:"]
# Since version 15, the database `postgres` has OID 5.
on-disk: { log: "pg_wal/0*", data: "base/5/*", metadata: global/pg_control }
version: "{program} --version"
console: env PGPASSWORD={cluster.password} psql -h {client.host} -p {client.port} -U postgres
package: patroni

status: { driver: status }
role: /role
epoch: /timeline
applied: /applied
committed: /received
# Timelines are not elected: two nodes can choose the same one, and a standby can be rewound.
invariants: []
seconds-behind: /behind
promote: { command: "sh {folder}/promote.sh" }

driver: splitbrain-postgres
can: [compare-and-set, delete, atomic-list, local-read, increment, list-append, transaction]
conformance:
  - { consistency: read-committed, loads: [transactions] }
  - { loads: [compare-and-set, deletes, set, increment, append] }

include: [protect-etcd.sh, agent.sh, create-tables.sh, promote.sh, patroni.yml]
vars:
  DIR: "{folder}"
  FIRST_DIR: "{n1.folder}"
  NODE: "{node}"
  NODES: "{nodes}"
  PROGRAM: "{program}"
  PASSWORD: "{cluster.password}"
  HOST: "{client.host}"
  PORT: "{client.port}"
  AGENT: "{rest}"
  ETCD: "{etcd.client}"
  SYNCHRONOUS_MODE: "{synchronous-mode}"

explore:
  set: { synchronous-mode: true, synchronous-mode-strict: true }
  guarantees:
    # A deposed primary still answers reads.
    - nodes: [3]
      consistency: serializable
      workloads: [append]
      except:
        disk-flip: an operator has to copy a damaged standby again
        promote: only the synchronous standby can take over in a switchover

# docs/bugs.md describes this.
bugs:
  - symptoms: came-back
    versions: ["3.0"]
    tests: [disk-errors]
    under: [disk-error, power-failure]
    log: terminating walreceiver process due to administrator command
    issue: a failed sync and a power failure leave a hole in the WAL
