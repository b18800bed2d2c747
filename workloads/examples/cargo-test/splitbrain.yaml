suite: kv
target:
  set: { program: kv }
  run: "{program} {client} {data}"
  nodes: 1
  http:
    read: { GET: "/{key}" }
    write: { PUT: "/{key}", body: "{value}" }
