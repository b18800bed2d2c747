# CouchDB 3.3: separate servers, each replicating continuously from every other one. Sources: the manual
# (https://docs.couchdb.org, "Replication and conflict model") and experiments.
name: couchdb
about: CouchDB servers that replicate from each other; every server accepts writes
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  conflicts:
    default: ignore
    values: [ignore, resolve]
    about: "whether clients read and replace only the winning revision, or all conflicting revisions"
  config: { about: "the absolute path of an extra configuration file" }
leaders: many
run: sh {folder}/start.sh
env:
  HOME: "{folder}"
  ERL_CRASH_DUMP: "{folder}/erl_crash.dump"
  COUCHDB_ARGS_FILE: "{folder}/vm.args"
  # The server writes its own changes into the last file.
  COUCHDB_INI_FILES: "{folder}/server.ini {config} {folder}/local.ini"
after-each: [{ command: "sh {folder}/join.sh" }]
# Start-up is CPU-bound: about 3 s for each node.
# A replication waits 30 s on a dead connection, and as long again after its job has crashed.
timeouts: { start: 150s, settle: 90s }
exits: [0]
on-disk: { data: "shards/*/splitbrain.*.couch" }
version: sh {folder}/version.sh
console: curl -u splitbrain:{cluster.password} http://{client}/splitbrain/_all_docs
package: couchdb

ready: { GET: /_up }
driver: splitbrain-couchdb --conflicts {conflicts}
can: [delete, atomic-list, local-read, siblings]
conformance:
  - { set: { conflicts: resolve }, loads: [set, siblings] }
  - { loads: [deletes], duration: 4s }

include: [start.sh, join.sh, requests.sh, version.sh, vm.args, server.ini]
files:
  local.ini: |
    [couchdb]
    single_node = true
    [cluster]
    n = 1
vars:
  DATA: "{data}"
  NODES: "{nodes}"
  PASSWORD: "{cluster.password}"
  CLIENT: "{client}"
  SERVERS: "{all.client}..."
  SOURCES: "{others.dial}..."

explore:
  set: { conflicts: resolve }
  guarantees:
    - nodes: [3]
      consistency: eventual=siblings
      workloads: [siblings, set]
      except: { wipe: an operator has to create the database and its replications again }
