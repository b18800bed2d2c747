#!/usr/bin/env bash
# Installs stores that splitbrain can test, and builds the drivers that they need:
#
#   scripts/install-targets.sh redis etcd
#
# Each NAME has a file workloads/stores/*/install-NAME.sh that calls the `need` functions below. Stores come
# from Debian packages, whose services are not started. Versions that Debian 12 lacks come from Debian 13
# or conda-forge. A store that Debian lacks goes into a directory of the user's, which needs no root.
# Drivers are built into splitbrain's own directory; a release already contains them.
set -eu
cd "$(dirname "$0")/.."

names=$(printf '%s\n' workloads/stores/*/install-*.sh | sed 's|.*/install-||; s|\.sh$||' | sort | xargs)
usage="usage: scripts/install-targets.sh NAME...; the names are: $names"
[ $# -gt 0 ] || { echo "$usage" >&2; exit 2; }
# Descriptions know this directory as {installed}.
installed=${XDG_DATA_HOME:-~/.local/share}/splitbrain
missing=()
drivers=()
artifacts=()
last_steps=()
need() { # package, program
  PATH=$PATH:/usr/sbin command -v "$2" >/dev/null || missing+=("$1")
}
need_libfaketime() { # for clock faults
  compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1' >/dev/null || missing+=(libfaketime)
}
need_driver() { # feature of workloads/drivers
  drivers+=("$1")
}
afterwards() { # function to call once packages and jars are installed
  last_steps+=("$1")
}
need_recent() { # package, minimum version, programs...
  local package=$1 oldest=$2 present candidate
  shift 2
  present=$(dpkg-query -W -f '${Version}' "$package" 2>/dev/null || true)
  if command -v "$1" >/dev/null && dpkg --compare-versions "${present:-$oldest}" ge "$oldest"; then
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
need_from_conda_forge() { # package, version, program
  local prefix=$installed/$1
  [ ! -x "$prefix/bin/$3" ] || return 0
  command -v micromamba >/dev/null || {
    echo "Debian has no package $1. Install micromamba (https://mamba.readthedocs.io), with which this" >&2
    echo "script gets it from conda-forge, or make $prefix/bin/$3 a link to your own $3" >&2
    exit 4
  }
  echo "installing $1 $2 and its libraries from conda-forge into $prefix; delete that directory to uninstall it"
  micromamba create -y -q -p "$prefix" --override-channels -c conda-forge "$1=$2"
}
# Puts a Java program and its libraries into $installed/DIRECTORY/lib. Maven runs after the packages are installed.
need_from_maven() { # directory, group:artifact:version...
  local artifact version
  IFS=: read -r _ artifact version <<<"$2"
  [ ! -e "$installed/$1/lib/$artifact-$version.jar" ] || return 0
  need maven mvn
  artifacts+=("$*")
}
install_from_maven() { # the arguments of need_from_maven, as one word
  local directory coordinates one group artifact version dependencies=
  read -r directory coordinates <<<"$1"
  for one in $coordinates; do
    IFS=: read -r group artifact version <<<"$one"
    dependencies+="<dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version></dependency>"
  done
  local prefix=$installed/$directory
  echo "installing $coordinates and their libraries with Maven into $prefix; delete that directory to uninstall it"
  mkdir -p "$prefix"
  cat >"$prefix/pom.xml" <<EOF
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>splitbrain</groupId><artifactId>$directory</artifactId><version>1</version>
  <dependencies>$dependencies</dependencies>
</project>
EOF
  # An interrupted download must not look like an installation, and two versions must not mix.
  rm -rf "${prefix:?}/lib" "$prefix/download"
  mvn --quiet --batch-mode --strict-checksums --file "$prefix/pom.xml" -DincludeScope=runtime \
    -DoutputDirectory="$prefix/download" org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies
  mv "$prefix/download" "$prefix/lib"
}
# Installs a second version of a store under another name, by unpacking its package.
need_from_debian_13() { # package, path of the program in it, name to install it as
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
  # shellcheck disable=SC2016 # apt expands this.
  apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1
}
for name in "$@"; do
  recipe=(workloads/stores/*/"install-$name.sh")
  [ -f "${recipe[0]}" ] || { printf 'unknown store %s\n%s\n' "$name" "$usage" >&2; exit 2; }
  # shellcheck source=/dev/null
  . "${recipe[0]}"
done

if [ ${#missing[@]} -gt 0 ]; then
  if [ "$(id -u)" != 0 ]; then
    printf 'only root can install packages; run this, and then this script again:\n' >&2
    printf '  sudo apt-get install %s\n' "${missing[*]}" >&2
    exit 4
  fi
  # Debian runs this hook to decide whether a package may start its service.
  policy=/usr/sbin/policy-rc.d
  if [ ! -e $policy ]; then
    trap 'rm -f $policy' EXIT
    printf '#!/bin/sh\nexit 101\n' >$policy
    chmod +x $policy
  fi
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "${missing[@]}"
fi
for artifact in "${artifacts[@]}"; do install_from_maven "$artifact"; done
for step in "${last_steps[@]}"; do "$step"; done

[ -e workloads/drivers/Cargo.toml ] && [ ${#drivers[@]} -gt 0 ] || exit 0
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
cargo build --locked --manifest-path workloads/drivers/Cargo.toml --features "${drivers[*]}"
if [ -e "$CARGO_TARGET_DIR/release/splitbrain" ]; then
  for driver in "${drivers[@]}"; do cp "$CARGO_TARGET_DIR/debug/splitbrain-$driver" "$CARGO_TARGET_DIR/release/"; done
fi
