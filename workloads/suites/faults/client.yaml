# One workload command is killed, paused or cut off. The command asks n1 for its status.
suite: client
target: store
defaults: { clients: 1, duration: 5s }
runs:
  - name: every-action
    workload:
      commands:
        run: >-
          bash -ec 'exec 3<>/dev/tcp/{n1.client.host}/{n1.client.port};
          printf "GET /status HTTP/1.0\r\n\r\n" >&3; sleep 0.2; grep -q role <&3'
    faults:
      - client: { action: kill, at: 1s, for: 300ms }
      - client: { action: pause, at: 2s, for: 300ms }
      - client: { action: cut-off, at: 3s, for: 300ms }
    require: [{ fault: client, at-least: 3 }]
