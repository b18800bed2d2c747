dqlite-demo:
  debian: [go-dqlite]
