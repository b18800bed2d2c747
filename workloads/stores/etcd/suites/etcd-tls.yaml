# etcd with clients that use TLS and log in. It shows the keys `tls` and `login`.
suite: etcd-tls
target:
  like: etcd
  run: >-
    {program} --name {node} --data-dir {data}
    --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{advertised}
    --listen-client-urls https://{client} --advertise-client-urls https://{client} --auto-tls
    --initial-cluster {all.node}=http://{all.advertised}
    --initial-cluster-token {cluster} --initial-cluster-state new --logger zap
  tls: true
  after:
    - { POST: /v3/auth/user/add, body: { name: root, password: "{cluster.password}" } }
    - { POST: /v3/auth/role/add, body: { name: root } }
    - { POST: /v3/auth/user/grant, body: { user: root, role: root } }
    - { POST: /v3/auth/enable, body: {} }
  login:
    POST: /v3/auth/authenticate
    body: { name: root, password: "{cluster.password}" }
    value: /token
  headers: { Authorization: "{login}" }
  nodes: 1
tests:
  - { name: no-faults, workload: register, clients: 2, rate: 40, duration: 4s, timeout: 3s }
