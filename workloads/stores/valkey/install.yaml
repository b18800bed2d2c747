valkey:
  registry: { conda: valkey-server }
  version: 9.1.0
  program: valkey-server
