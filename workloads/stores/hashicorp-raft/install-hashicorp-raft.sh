# shellcheck shell=bash disable=SC2154
# Sourced by scripts/install-targets.sh.
need curl curl
if [ ! "$installed/hashicorp-raft/raft-kv" -nt workloads/stores/hashicorp-raft/server/main.go ]; then
  has go || problem "go is not on PATH; it is needed to build the server" "install Go (https://go.dev/dl/)"
  step "a server on hashicorp/raft, built by go, into $installed/hashicorp-raft" \
    go build -C workloads/stores/hashicorp-raft/server -o "$installed/hashicorp-raft/raft-kv" .
fi
