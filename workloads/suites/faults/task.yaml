# An operator's task runs under load. This one makes a follower start an election.
suite: task
target:
  like: store
  tasks:
    elect:
      steps: [{ POST: /promote }]
      observe: { GET: /status, value: /epoch }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  - name: forced-election
    workload: { register: { keys: 8 } }
    faults: [{ task: { name: elect, node: follower, at: 1500ms, for: 3500ms } }]
