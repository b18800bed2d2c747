# Stateless nodes whose object store is cut off, slow or killed.
#
# The nodes are written in Python 3, and the object store is SeaweedFS.
suite: object-store
target: object-store
defaults: { clients: 6, rate: 60, duration: 10s, timeout: 1s }
tests:
  # The object store is the first process after the three nodes.
  - name: object-store-cut-off
    workload: { register: { compare-and-sets: 0 } }
    faults: [{ partition: { isolate: objects, at: 3s, for: 2s } }]
  - name: object-store-slow
    workload: { register: { compare-and-sets: 0 } }
    faults: [{ delay: { node: objects, by: 200ms, at: 3s, for: 3s } }]
  - name: object-store-killed
    workload: { register: { compare-and-sets: 0 } }
    faults: [{ kill: { node: objects, at: 3s, for: 1s } }]
