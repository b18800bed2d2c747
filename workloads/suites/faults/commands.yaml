# Your own commands are a process like any other, named `commands`. This one asks n1 for its status.
suite: commands
target: store
defaults: { clients: 1, duration: 5s }
tests:
  - name: killed-paused-and-cut-off
    workload:
      commands:
        run: >-
          bash -ec 'exec 3<>/dev/tcp/{n1.client.host}/{n1.client.port};
          printf "GET /status HTTP/1.0\r\n\r\n" >&3; grep -q role <&3'
        repeat: true
    faults:
      - kill: { node: commands, at: 1s, for: 300ms }
      - pause: { node: commands, at: 2s, for: 300ms }
      # A partition only counts if it meets a packet, and a busy disk can hold a command up for 300 ms.
      - partition: { isolate: commands, at: 3s, for: 1s }
