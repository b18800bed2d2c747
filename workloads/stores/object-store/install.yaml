object-store:
  registry: { conda: seaweedfs }
