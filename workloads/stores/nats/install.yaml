nats:
  debian: [nats-server]
  registry: { go: { nats-server: github.com/nats-io/nats-server/v2 } }
  program: nats-server
