couchdb:
  registry: { conda: couchdb }
  version: 3.3.1
  needs: [curl]
