# Every form of partition.
suite: partition
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
tests:
  - name: isolate-the-leader
    workload: { register: { keys: 8 } }
    faults:
      - partition: { isolate: leader, when: { acknowledged: 30 }, until: { other-leader: true }, at-most: 4s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # Every new leader is cut off.
  - name: isolate-every-leader
    target: { store: { nodes: 5, profile: raft } }
    workload: set
    duration: 8s
    faults:
      - partition: { isolate: leader, follow: leader, at: 1s, for: 5s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  - name: leader-in-a-minority
    target: { store: { nodes: 5, profile: raft } }
    workload: { register: { keys: 8 } }
    faults:
      - partition: { leader-side: minority, scope: peers+clients, at: 1500ms, for: 2s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  - name: one-way
    workload: { register: { keys: 8 } }
    faults:
      - partition: { one-way: { node: leader, direction: outbound }, at: 1500ms, for: 2s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # The cluster is split repeatedly, each time into different halves.
  - name: flapping-halves
    workload: set
    faults:
      - partition: { halves: redrawn, flap: { cut: 300ms, healed: 300ms }, at: 1500ms, for: 3s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  - name: random-groups-and-links
    target: { store: { nodes: 5, profile: raft } }
    workload: { register: { keys: 8 } }
    duration: 10s
    faults:
      - partition: { groups: random, at: 1500ms, for: 2s }
      - partition: { links: redrawn, flap: { cut: 400ms, healed: 200ms }, at: 5500ms, for: 3s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # First each of five nodes sees a different majority. Then one node bridges two sides.
  - name: rings-and-bridges
    target: { store: { nodes: 5, profile: raft } }
    workload: { register: { keys: 8 } }
    duration: 9s
    faults:
      - partition: { majorities-ring: random, at: 1500ms, for: 2s }
      - partition: { bridge: follower, at: 5500ms, for: 2s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # First the leader does not hear a follower, and new connections from it are refused. Then the
  # leader loses its clients.
  - name: one-direction-and-clients-alone
    workload: { register: { keys: 8 } }
    duration: 7s
    faults:
      - partition: { isolate: follower, direction: outbound, action: reject, at: 1500ms, for: 1500ms }
      - partition: { isolate: leader, scope: clients, at: 4500ms, for: 1s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
