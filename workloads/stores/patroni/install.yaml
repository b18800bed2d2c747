patroni:
  # Debian's package accepts the client library of any lock service, so etcd's must be named.
  debian: [patroni, python3-etcd, postgresql, etcd-server]
  debian-path: [usr/lib/postgresql/*/bin]
  needs: [curl]
