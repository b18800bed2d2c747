# The demo program of go-dqlite 1.11 (Debian package go-dqlite). A node advertises its listen address, so
# each needs its own network namespace. The status is always 200; errors start with `Error: `.
name: dqlite-demo
about: the key-value demo of dqlite, which replicates SQLite with Raft
run: dqlite-demo --api {client} --db {peer} --dir {data} [--join {seed.peer}]
links: namespaces
one-by-one: first-start
before: ["mkdir -p {data}"]
# It tries to rename temporary files into its directory, which the file layer does not support.
env: { TMPDIR: "{data}" }
package: dqlite-demo
ready: { GET: /none, ok: { text: no rows in result set } }
http:
  read: { GET: "/{key}", absent: { text: no rows in result set } }
  write: { PUT: "/{key}", body: "{value}", ok: { text: done } }
# There is no `fails`: the demo repeats a statement when its connection breaks, so no error rules out an effect.

explore:
  guarantees: [nodes: [3, 1, 4, 5]]

# Seen in dqlite 1.11.1, which logs nothing about either. docs/bugs.md describes them.
bugs:
  - { symptoms: no-crash, tests: [disk-errors], under: [disk-error], issue: the leader crashes when a write to its log fails }
  - { symptoms: came-back, tests: [crash-images], issue: the first node never leads after a crash during its bootstrap }
