redis:
  debian: [redis-server, redis-tools]
  registry: { conda: redis-server }
  program: redis-server
valkey:
  registry: { conda: valkey-server }
  version: 9.1.0
  program: valkey-server
