# The demo program of go-dqlite 1.11, a key-value store on dqlite (package go-dqlite of Debian). It tells
# its peers where it listens, so each node has a network of its own.
# Requests always get status 200; an error is a text that begins with `Error: `.
run: dqlite-demo --api {client} --db {peer} --dir {data} [--join {seed.peer}]
links: namespaces
one-by-one: true
before: ["mkdir -p {data}"]
install: "install it: sudo apt-get install go-dqlite (Debian)"
ready: { GET: /none, ok: { text: no rows in result set } }
http:
  read: { GET: "/{key}", absent: { text: no rows in result set } }
  write: { PUT: "/{key}", body: "{value}", ok: { text: done } }
fails: [{ text: database is locked }, { text: not leader }]
