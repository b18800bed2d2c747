# Garage 2.2, an S3 store with quorums and no leader. Source: `consistency_mode` in its "Configuration file
# format", which guarantees that a read sees the writes that were acknowledged before it.
#
# This is the target as it was tested. It lacks `bootstrap_peers`, so nodes that all restart early do not
# find each other again (docs/internals/benchmarks.md).
name: garage
leaders: none
run: garage -c {folder}/garage.toml server
ports: [admin]
links: namespaces
env: { RUST_LOG: "garage=warn" }
version: garage --version
crash: ["panicked at"]
files:
  garage.toml: |
    metadata_dir = "{data}/meta"
    data_dir = "{data}/blocks"
    db_engine = "sqlite"
    metadata_fsync = true
    data_fsync = true
    replication_factor = 3
    rpc_bind_addr = "{peer}"
    rpc_public_addr = "{peer}"
    rpc_secret = "2222222222222222222222222222222222222222222222222222222222222222"
    [s3_api]
    s3_region = "garage"
    api_bind_addr = "{client}"
    [admin]
    api_bind_addr = "{admin}"
    admin_token = "splitbrain"
after: ["python3 garage.py {all.admin} {all.peer} {all.client}"]
on-disk: { data: "meta/db.sqlite*" }
progress: true

driver: python3 garage.py
can: [delete]
refuses:
  wipe: a node that has lost its data has a new ID, and must be added to the layout
explore:
  guarantees:
    - nodes: [3, 5]
      consistency: regular
      except: { disk-flip: the metadata has no checksums }
