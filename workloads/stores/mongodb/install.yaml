mongodb:
  registry: { conda: mongodb }
  version: 8.3.7
