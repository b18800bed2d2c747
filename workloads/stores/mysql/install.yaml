mysql:
  registry: { conda: mysql }
  version: 9.6.0
