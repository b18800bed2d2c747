etcd:
  debian: [etcd-server, etcd-client]
  # The Go modules begin with version 3.5.
  registry:
    go:
      etcd: go.etcd.io/etcd/server/v3
      etcdctl: go.etcd.io/etcd/etcdctl/v3
      etcdutl: go.etcd.io/etcd/etcdutl/v3
  fallback: { conda: etcd }
  program: etcd
  needs: [curl]
