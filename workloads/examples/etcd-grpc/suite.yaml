# etcd through gRPC, without a driver.
#
#   splitbrain install etcd
#   splitbrain run etcd-grpc/suite.yaml
suite: etcd-grpc
target:
  package: etcd
  run: >-
    etcd --name {node} --data-dir {data} --heartbeat-interval 50 --election-timeout 500
    --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{advertised}
    --listen-client-urls http://{client} --advertise-client-urls http://{client}
    --initial-cluster {all.node}=http://{all.advertised} --initial-cluster-token {cluster}
  set: { value-size: "" }
  proto: ./etcd.proto

  status: { call: Maintenance/Status }
  id: /header/member_id
  leader: /leader
  applied: /raftAppliedIndex
  committed: /raftIndex

  # Keys and values are bytes, which JSON holds in Base64.
  grpc:
    read: { call: KV/Range, body: { key: "{key:base64}", serializable: "{consistency}" }, value: "/kvs/0/value:base64" }
    write: { call: KV/Put, body: { key: "{key:base64}", value: "{value:base64}" } }
    delete: { call: KV/DeleteRange, body: { key: "{key:base64}" } }
    list:
      call: KV/Range
      body: { key: "{key:base64}", range_end: "{after:base64}", serializable: "{consistency}" }
      values: /kvs/*/value:base64
    compare-and-set:
      call: KV/Txn
      body:
        compare: [{ key: "{key:base64}", target: VALUE, value: "{expect:base64}" }]
        success: [{ request_put: { key: "{key:base64}", value: "{value:base64}" } }]
      done: { /succeeded: true }
    transaction:
      call: KV/Txn
      body: { compare: "{conditions}", success: "{then}", failure: "{else}" }
      condition: { key: "{key:base64}", target: VALUE, value: "{value:base64}" }
      missing: { key: "{key:base64}", target: CREATE, create_revision: 0 }
      steps:
        read: { request_range: { key: "{key:base64}" } }
        write: { request_put: { key: "{key:base64}", value: "{value:base64}" } }
        delete: { request_delete_range: { key: "{key:base64}" } }
      done: { /succeeded: true }
      results: /responses
      value: /response_range/kvs/0/value:base64
    watch:
      call: Watch/Watch
      body: { create_request: { key: "{key:base64}", range_end: "{after:base64}", start_revision: "{from}" } }
      results: /events
      revision: /kv/mod_revision
      key: /kv/key:base64
      value: /kv/value:base64
      compacted: /compact_revision
  consistency: { linearizable: false, local: true }
  fails: [{ code: RESOURCE_EXHAUSTED, text: too many requests }]

standard: true
tests:
  - name: leader-killed
    workload: register
    alongside: [bank, watch]
    clients: 12
    rate: 100
    duration: 6s
    faults: [{ kill: { node: leader, at: 1s, for: 2s } }]
