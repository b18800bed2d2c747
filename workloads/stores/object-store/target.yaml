# An example of `services`: stateless nodes in front of one SeaweedFS.
name: object-store
about: stateless nodes that keep every value in SeaweedFS
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
services:
  objects:
    # `weed server` would connect its parts through Unix sockets in /tmp, where concurrent runs meet each other.
    run: >-
      sh -c 'cd {folder};
      weed -logtostderr master -ip {client.host} -port 29333 -mdir . -peers none &
      weed -logtostderr volume -ip {client.host} -port 28080 -dir . -mserver {client.host}:29333 &
      exec weed -logtostderr filer -ip {client.host} -port {client.port} -master {client.host}:29333
      -defaultStoreDir . -localSocket filer.sock -saveToFilerLimit 1024'
    ready: { GET: / }
survives: kill
run: python3 {folder}/node.py {client} {objects.dial}
status: { GET: /ready }
http:
  read: { GET: "/{cluster}-{key}", value: "" }
  write: { PUT: "/{cluster}-{key}", body: "{value}" }
version: sh -c "weed version | grep -oE '[0-9]+[.][0-9]+'"
package: object-store
include: [node.py]

explore:
  guarantees:
    - nodes: [3, 1, 4, 5]
      except: { "disk-*": &stateless the nodes have no files, power-failure: *stateless, wipe: *stateless }
      skip:
        crash-images: *stateless
        io-error: *stateless
        partial-partition: &alone the nodes do not talk to each other
        one-way-partition: *alone
