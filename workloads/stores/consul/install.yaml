consul:
  registry: { conda: consul }
  version: 1.7.3
  program: consul
