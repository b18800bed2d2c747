#!/usr/bin/env bash
# Installs stores that splitbrain can test, and builds the drivers that they need:
#
#   scripts/install-targets.sh redis etcd
#
# The stores are packages of Debian. Their services are not started. What Debian 12 lacks, or has only in
# an old version, comes from Debian 13 or from conda-forge. The drivers are put beside splitbrain, where it
# looks for them; a release has them already.
set -eu
cd "$(dirname "$0")/.."

usage="usage: scripts/install-targets.sh NAME...; the names are: etcd etcd-3.5 galera mariadb nats nats-2.10 patroni postgres rabbitmq redis valkey zookeeper"
[ $# -gt 0 ] || { echo "$usage" >&2; exit 2; }
missing=()
drivers=()
need() { # package, program
  PATH=$PATH:/usr/sbin command -v "$2" >/dev/null || missing+=("$1")
}
need_new() { # package, oldest version that will do, programs...
  local package=$1 oldest=$2 installed candidate
  shift 2
  installed=$(dpkg-query -W -f '${Version}' "$package" 2>/dev/null || true)
  if command -v "$1" >/dev/null && dpkg --compare-versions "${installed:-$oldest}" ge "$oldest"; then
    return
  fi
  candidate=$(apt-cache policy "$package" | sed -n 's/.*Candidate: //p')
  if dpkg --compare-versions "${candidate:-0}" ge "$oldest"; then
    missing+=("$package")
    return
  fi
  command -v micromamba >/dev/null || {
    echo "this system has no package $package $oldest or later. Install micromamba, with which this" >&2
    echo "script gets it from conda-forge, or put these programs on PATH yourself: $*" >&2
    exit 4
  }
  micromamba create -y -q -p "/opt/$package" -c conda-forge "$package>=$oldest"
  for program in "$@"; do ln -sf "/opt/$package/bin/$program" /usr/local/bin/; done
}
# A second version of a store stands beside the first one, under a name of its own. So its package is only unpacked.
need_from_debian_13() { # package, its program, the name that the program gets
  command -v "$3" >/dev/null && return
  local mirror state
  mirror=$(debian_mirror)
  if [ -z "$mirror" ] && [ "$(id -u)" = 0 ]; then
    apt-get update -qq
    mirror=$(debian_mirror)
  fi
  if [ -z "$mirror" ] || [ ! -w /usr/local/bin ]; then
    echo "only root on Debian can install $3. Elsewhere, download that version from its makers," >&2
    echo "and put its program $(basename "$2") on PATH under the name $3" >&2
    exit 4
  fi
  state=$(mktemp -d)
  mkdir "$state/lists"
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >"$state/sources.list"
  local apt=(apt-get -qq -o "Dir::Etc::SourceList=$state/sources.list" -o Dir::Etc::SourceParts=-
    -o "Dir::State::Lists=$state/lists" -o "Dir::Cache=$state" -o APT::Sandbox::User=root)
  (cd "$state" && "${apt[@]}" update && "${apt[@]}" download "$1/trixie" && dpkg-deb --extract ./*.deb files)
  install "$state/files/$2" "/usr/local/bin/$3"
  rm -r "$state"
}
debian_mirror() {
  # shellcheck disable=SC2016 # apt fills this in.
  apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1
}
for name in "$@"; do
  case $name in
    etcd) need etcd-server etcd; need etcd-client etcdctl ;;
    etcd-3.5) need etcd-client etcdctl; need_from_debian_13 etcd-server usr/bin/etcd etcd-3.5 ;;
    galera | mariadb) need mariadb-server mariadbd; drivers+=(mariadb) ;;
    nats) need nats-server nats-server; drivers+=(nats) ;;
    nats-2.10) need_from_debian_13 nats-server usr/sbin/nats-server nats-2.10; drivers+=(nats) ;;
    patroni)
      need postgresql /usr/lib/postgresql/*/bin/postgres
      need patroni patroni
      need etcd-server etcd
      need curl curl
      drivers+=(postgres)
      ;;
    postgres) need postgresql /usr/lib/postgresql/*/bin/postgres; drivers+=(postgres) ;;
    rabbitmq) need_new rabbitmq-server 4 rabbitmq-server erl erlc epmd; drivers+=(rabbitmq) ;;
    redis) need redis-server redis-server; drivers+=(redis) ;;
    valkey) need_new valkey-server 8 valkey-server valkey-cli; drivers+=(redis) ;;
    zookeeper) need zookeeper /usr/share/zookeeper/bin/zkServer.sh; drivers+=(zookeeper) ;;
    *) printf 'unknown store %s\n%s\n' "$name" "$usage" >&2; exit 2 ;;
  esac
done

if [ ${#missing[@]} -gt 0 ]; then
  if [ "$(id -u)" != 0 ]; then
    printf 'only root can install packages; run this, and then this script again:\n' >&2
    printf '  sudo apt-get install %s\n' "${missing[*]}" >&2
    exit 4
  fi
  # Debian asks this program whether a package may start its service.
  policy=/usr/sbin/policy-rc.d
  if [ ! -e $policy ]; then
    trap 'rm -f $policy' EXIT
    printf '#!/bin/sh\nexit 101\n' >$policy
    chmod +x $policy
  fi
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "${missing[@]}"
fi

[ -e workloads/drivers/Cargo.toml ] && [ ${#drivers[@]} -gt 0 ] || exit 0
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
cargo build --locked --manifest-path workloads/drivers/Cargo.toml --features "${drivers[*]}"
if [ -e "$CARGO_TARGET_DIR/release/splitbrain" ]; then
  for driver in "${drivers[@]}"; do cp "$CARGO_TARGET_DIR/debug/splitbrain-$driver" "$CARGO_TARGET_DIR/release/"; done
fi
