redis:
  debian: [redis-server, redis-tools]
  registry: { conda: redis-server }
  program: redis-server
