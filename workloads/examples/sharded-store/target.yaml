name: sharded-store
about: a sharded key-value store in Python, with three groups and a router
nodes: 4
set:
  bug: { default: none, values: [none, no-freeze, stays-frozen], about: a bug in how slots move }
run: python3 store.py {node} {client} {data} {bug} {others.node}={others.dial}
progress: true

status: { GET: /status }
replicas: /replicas
group: /group
role: /role
owner: { GET: "/owner/{key}", group: /group }

http:
  read: { GET: "/{consistency}/{key}", value: /value }
  write: { PUT: "/kv/{key}", body: "{value}" }
consistency: { linearizable: kv, local: local }
fails: [{ status: 503 }]
reason: /error

tasks:
  move-slot:
    steps: [{ POST: /move }]
    observe: { GET: /status, value: /slots }
