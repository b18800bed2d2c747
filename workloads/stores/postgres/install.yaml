postgres:
  debian: [postgresql]
  debian-path: [usr/lib/postgresql/*/bin]
  registry: { conda: postgresql }
