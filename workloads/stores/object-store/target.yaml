# An example of `services`: stateless nodes in front of one SeaweedFS.
name: object-store
about: stateless nodes that keep every value in SeaweedFS
services:
  objects:
    run: >-
      weed -logtostderr server -dir {folder} -ip {client.host} -ip.bind {client.host} -master.port 29333
      -volume.port 28080 -filer -filer.port {client.port} -filer.saveToFilerLimit 1024
    ready: { GET: / }
run: python3 {folder}/node.py {client} {objects.dial}
status: { GET: /ready }
http:
  read: { GET: "/{cluster}-{key}", value: "" }
  write: { PUT: "/{cluster}-{key}", body: "{value}" }
install: "install Python 3, and SeaweedFS from https://github.com/seaweedfs/seaweedfs/releases"
include: [node.py]
