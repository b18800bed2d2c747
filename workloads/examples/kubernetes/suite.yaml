# Three etcd pods in Kubernetes, with Chaos Mesh for the network.
#
# This has not run on a real cluster yet. Only `splitbrain validate` has seen this file, and the commands in
# cluster.sh follow the kubectl and Chaos Mesh manuals. Use a cluster that you can afford to break.
#
# It expects the pods etcd-0, etcd-1 and etcd-2 of a StatefulSet with the label app=etcd, in the current
# namespace of kubectl. Each pod needs an address that survives its replacement, such as a NodePort service
# that selects `statefulset.kubernetes.io/pod-name`. `kubectl port-forward` ends with its pod.
suite: etcd-kubernetes
target:
  like: etcd
  addresses: ["192.0.2.1:30001", "192.0.2.1:30002", "192.0.2.1:30003"]
  kill: sh cluster.sh kill {id}
  # The StatefulSet replaces the pod by itself.
  start: "true"
  process: sh cluster.sh process {id}
  timeouts: { start: 60s }
defaults: { clients: 9, rate: 100, duration: 60s, timeout: 2s }
runs:
  - name: leader-killed
    workload: register
    faults: [{ kill: { node: leader, at: 5s, for: 1s } }]
  - name: leader-cut-off
    workload: register
    faults:
      - command:
          node: leader
          inject: sh cluster.sh cut {id}
          heal: sh cluster.sh heal {id}
          proof: sh cluster.sh is-cut {id}
          at: 5s
          for: 15s
