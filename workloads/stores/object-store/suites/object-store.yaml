# What becomes of nodes that keep everything in an object store, when that store is cut off, slow or gone.
#
# It needs Python 3, and SeaweedFS as `weed` on PATH: https://github.com/seaweedfs/seaweedfs/releases
suite: object-store
target:
  name: objects
  about: nodes without data of their own; every value is an object of SeaweedFS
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
  files:
    node.py: |
      import sys
      from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
      from urllib.error import HTTPError
      from urllib.request import Request, urlopen

      listen, objects = sys.argv[1:]

      class Node(BaseHTTPRequestHandler):
          protocol_version = "HTTP/1.1"

          def carry_out(self, body=None):
              request = Request("http://" + objects + "/kv" + self.path, body, method=self.command)
              try:
                  with urlopen(request, timeout=2) as answer:
                      self.answer(200, answer.read())
              except HTTPError as error:
                  self.answer(404 if error.code == 404 else 503)
              except OSError:
                  self.answer(503)

          def answer(self, status, body=b""):
              self.send_response(status)
              self.send_header("Content-Length", str(len(body)))
              self.end_headers()
              self.wfile.write(body)

          def do_GET(self):
              self.answer(200) if self.path == "/ready" else self.carry_out()

          def do_PUT(self):
              self.carry_out(self.rfile.read(int(self.headers["Content-Length"])))

          def log_message(self, *_):
              pass

      host, port = listen.split(":")
      ThreadingHTTPServer((host, int(port)), Node).serve_forever()
defaults: { clients: 6, rate: 60, duration: 10s, timeout: 1s }
runs:
  # The object store is the first process after the three nodes.
  - name: object-store-cut-off
    workload: { register: { compare-and-sets: 0 } }
    faults: [{ partition: { isolate: n4, at: 3s, for: 2s } }]
  - name: object-store-slow
    workload: { register: { compare-and-sets: 0 } }
    faults: [{ delay: { node: n4, by: 200ms, at: 3s, for: 3s } }]
  - name: object-store-killed
    workload: { register: { compare-and-sets: 0 } }
    faults: [{ kill: { node: n4, at: 3s, for: 1s } }]
