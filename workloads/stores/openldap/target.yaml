# OpenLDAP 2.5 with N-way multi-provider replication. Sources: the administrator's guide
# (https://www.openldap.org/doc/admin25/replication.html), slapd.conf(5), slapo-syncprov(5) and experiments.
name: openldap
about: OpenLDAP; every provider accepts writes, and the change with the later timestamp (CSN) wins
set:
  syncdata: { default: default, values: [default, accesslog], about: "whether whole entries are replicated, or single changes from a log (delta-syncrepl)" }
  sessionlog: { default: "0", about: "how many changes a provider remembers for consumers that reconnect (syncprov-sessionlog)" }
  checkpoint: { default: "0", about: "writes between contextCSN checkpoints; 0 saves it only at a clean shutdown (syncprov-checkpoint)" }
  log-checkpoint: { default: "0", about: "the same for the log of delta-syncrepl" }
  sets: { default: entries, values: [entries, values], about: "whether each element of a set is an entry, or a value of one entry" }
  directive: { about: "one more line for each database in slapd.conf, such as `dbnosync`" }
leaders: many
# With a checkpoint after every write, a provider can take most of a minute to apply its backlog.
timeouts: { settle: 60s }
run: sh {folder}/start.sh
before: ["sh {folder}/prepare.sh"]
version: sh -c "PATH=$PATH:/usr/sbin; slapd -VV 2>&1 | grep -o 'slapd [0-9.]*'"
console: ldapsearch -x -H ldap://{client} -D cn=admin,o=test -w {cluster.password} -b o=test
package: openldap

include: [start.sh, prepare.sh]
vars:
  DIR: "{folder}"
  DATA: "{data}"
  ID: "{id}"
  CLIENT: "{client}"
  PROVIDERS: "{others.id}={others.dial}..."
  PASSWORD: "{cluster.password}"
  SYNCDATA: "{syncdata}"
  SESSIONLOG: "{sessionlog}"
  CHECKPOINT: "{checkpoint}"
  LOG_CHECKPOINT: "{log-checkpoint}"
  DIRECTIVE: "{directive}"

status: { driver: status }

driver: splitbrain-openldap --sets {sets}
can: [delete, atomic-list, local-read]
conformance:
  - { nodes: 1 }
  - { set: { sets: values }, loads: [set] }

explore:
  set: { syncdata: accesslog, sessionlog: 10000, checkpoint: 1, log-checkpoint: 1 }
  guarantees:
    # Concurrent changes of one entry can diverge even without a fault (docs/stores/openldap.md).
    - nodes: [3, 1, 4, 5]
      consistency: eventual=last-writer-wins
      workloads: [set]
      except:
        "clock-*": providers need synchronized clocks
        wipe: an operator has to create the database again

# docs/bugs.md describes these.
bugs:
  - { symptoms: no-crash, log: "slapd shutdown: waiting for", versions: ["2.5"], issue: "https://bugs.openldap.org/show_bug.cgi?id=8901" }
  - { symptoms: divergence, under: [kill], versions: ["2.5"], issue: &unlogged an entry that is added during a crash is never replicated }
  - { symptoms: divergence, under: [power-failure], versions: ["2.5"], issue: *unlogged }
  - { symptoms: divergence, under: [disk-torn], versions: ["2.5"], issue: *unlogged }
  - { symptoms: [lost-write, divergence], under: [disk-error], log: adding log entry, versions: ["2.5"], issue: a write is acknowledged although its access log record failed }
