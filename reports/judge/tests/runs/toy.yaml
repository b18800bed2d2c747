# The test store, for record.yaml.
name: toy
nodes: 1
set: { flaw: { default: none } }
run: python3 ../../../harness/tests/programs/toy_store.py {node} {client} {peer} --flaw {flaw}
status: { GET: /status }
survives: kill
timeouts: { settle: 4s }
fails: [{ status: 503 }]
http:
  read: { POST: /read, body: { key: "{key}", local: false }, value: /value }
  write: { POST: /write, body: { key: "{key}", value: "{value}" } }
  list: { POST: /list, body: { key: "{key}", local: false }, values: /values }
