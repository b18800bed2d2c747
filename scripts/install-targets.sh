#!/usr/bin/env bash
# Installs stores that splitbrain can test, and builds the drivers that they need:
#
#   scripts/install-targets.sh redis etcd
#   scripts/install-targets.sh --dry-run couchdb     # only says what it would install
#
# Each NAME has a file workloads/stores/*/install-NAME.sh that calls the `need` functions below. They only
# collect steps. The script prints all steps, and changes nothing unless it can take all of them.
#
# A store from conda-forge or Maven goes into a directory of the user's, which needs no root. Debian
# packages need root; their services are not started. Drivers are built into splitbrain's own directory; a
# release already contains them. Exit code 2 is for wrong arguments, and 4 for something that is missing
# or a step that failed. A second call continues with what is not installed yet.
set -eu
cd "$(dirname "$0")/.."

names=$(printf '%s\n' workloads/stores/*/install-*.sh | sed 's|.*/install-||; s|\.sh$||' | sort | xargs)
usage="usage: scripts/install-targets.sh [--dry-run] NAME...; the names are: $names"
dry_run=false
case ${1:-} in
  --dry-run) dry_run=true && shift ;;
  -h | --help) echo "$usage" && exit ;;
esac
[ $# -gt 0 ] || { echo "$usage" >&2; exit 2; }
# Descriptions know this directory as {installed}.
installed=${XDG_DATA_HOME:-~/.local/share}/splitbrain
packages=() drivers=() steps=() last_steps=() problems=()
declare -A descriptions=() # of the steps, by their commands

has() { PATH=$PATH:/usr/sbin command -v "$1" >/dev/null; }
is_root() { [ "$(id -u)" = 0 ]; }
add() { # array, item; two stores can need the same thing
  local -n array=$1
  local item
  for item in "${array[@]}"; do [ "$item" != "$2" ] || return 0; done
  array+=("$2")
}
step() { # description, command...
  local description=$1
  shift
  add steps "${*@Q}"
  descriptions[${*@Q}]=$description
}
problem() { # what is missing, the next step
  add problems "error: $1"$'\n'"  = help: $2"
}

# The functions for install-NAME.sh.

need() { # Debian package, program
  has "$2" || add packages "$1"
}
need_driver() { # feature of workloads/drivers
  [ ! -e workloads/drivers/Cargo.toml ] || add drivers "$1"
}
afterwards() { # function to call once everything else is installed
  add last_steps "$1"
  descriptions[$1]=${1//_/ }
}
# Takes a store from conda-forge if Debian's version is too old, and links its programs into a bin directory.
need_recent() { # package, minimum version, programs...
  local package=$1 oldest=$2 present candidate prefix=/opt/$1 bin=/usr/local/bin
  shift 2
  present=$(dpkg-query -W -f '${Version}' "$package" 2>/dev/null || true)
  if has "$1" && { [ -z "$present" ] || dpkg --compare-versions "$present" ge "$oldest"; }; then
    return
  fi
  if ! is_root; then
    prefix=$installed/$package bin=~/.local/bin
    [[ :$PATH: == *:$bin:* ]] ||
      problem "$package is linked into $bin, which is not on PATH" "export PATH=$bin:\$PATH"
  elif has apt-cache; then
    candidate=$(apt-cache policy "$package" | sed -n 's/.*Candidate: //p')
    if dpkg --compare-versions "${candidate:-0}" ge "$oldest"; then
      add packages "$package"
      return
    fi
  fi
  from_conda_forge "$prefix" "$package>=$oldest" "put these programs on PATH yourself: $*"
  step "links to $* in $bin" link_programs "$prefix/bin" "$bin" "$@"
}
need_from_conda_forge() { # package, version, program, directory if it is not named after the package
  local prefix=$installed/${4:-$1}
  is_complete "$prefix" "$3" ||
    from_conda_forge "$prefix" "$1=$2" "make $prefix/bin/$3 a link to your own $3"
}
# Puts Java programs and their libraries into $installed/DIRECTORY/lib.
need_from_maven() { # directory, group:artifact:version...
  local artifact version
  IFS=: read -r _ artifact version <<<"$2"
  [ ! -e "$installed/$1/lib/$artifact-$version.jar" ] || return 0
  if is_root && has apt-get; then
    need maven mvn
  elif ! has mvn && ! is_complete "$installed/maven" mvn; then
    from_conda_forge "$installed/maven" maven "put Maven's mvn on PATH (https://maven.apache.org/install.html)"
  fi
  step "${*:2} and libraries, with Maven, into $installed/$1" install_from_maven "$@"
}
# Installs a second version of a store under another name, by unpacking its package.
need_from_debian_13() { # package, path of the program in it, name to install it as
  ! has "$3" || return 0
  if ! is_root || ! has apt-get; then
    problem "only root on Debian can install $3" \
      "download that version from its makers, and put its program ${2##*/} on PATH under the name $3"
  fi
  step "the program of Debian 13's package $1, as /usr/local/bin/$3" install_from_debian_13 "$@"
}

is_complete() { # prefix, program
  [ -x "$1/bin/$2" ] && [ ! -e "$1.incomplete" ]
}
from_conda_forge() { # prefix, package with version, what the user can do instead
  has micromamba || problem "micromamba is not on PATH; it is needed to get $2 from conda-forge" \
    "install it, which needs no root (https://mamba.readthedocs.io), or $3"
  step "$2 and its libraries, from conda-forge, into $1" install_from_conda_forge "$1" "$2"
}

# The steps.

install_from_conda_forge() { # prefix, package with version
  # The marker tells the next call that the directory is ours, and holds an interrupted installation.
  [ ! -e "$1.incomplete" ] || rm -rf "$1"
  mkdir -p "${1%/*}"
  [ -e "$1" ] || touch "$1.incomplete"
  micromamba create -y -p "$1" --override-channels -c conda-forge "$2"
  rm -f "$1.incomplete"
}
link_programs() { # from, to, programs...
  local program
  mkdir -p "$2"
  for program in "${@:3}"; do ln -sf "$1/$program" "$2/"; done
}
install_from_maven() { # directory, group:artifact:version...
  local prefix=$installed/$1 coordinates group artifact version dependencies=
  for coordinates in "${@:2}"; do
    IFS=: read -r group artifact version <<<"$coordinates"
    dependencies+="<dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version></dependency>"
  done
  mkdir -p "$prefix"
  cat >"$prefix/pom.xml" <<EOF
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>splitbrain</groupId><artifactId>$1</artifactId><version>1</version>
  <dependencies>$dependencies</dependencies>
</project>
EOF
  # An interrupted download must not look like an installation, and two versions must not mix.
  rm -rf "${prefix:?}/lib" "$prefix/download"
  PATH=$PATH:$installed/maven/bin mvn --batch-mode --strict-checksums --file "$prefix/pom.xml" \
    -DincludeScope=runtime -DoutputDirectory="$prefix/download" \
    org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies
  mv "$prefix/download" "$prefix/lib"
}
install_from_debian_13() { # the arguments of need_from_debian_13
  local state
  [ -n "$(debian_mirror)" ] || apt-get update -qq
  [ -n "$(debian_mirror)" ] || {
    echo "error: this is not Debian. Download $3 from its makers, and put it on PATH under that name" >&2
    exit 4
  }
  state=$(mktemp -d)
  mkdir "$state/lists"
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(debian_mirror) trixie main" >"$state/sources.list"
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
install_packages() {
  # Debian runs this hook to decide whether a package may start its service.
  policy=/usr/sbin/policy-rc.d
  if [ ! -e $policy ]; then
    trap 'rm -f $policy' EXIT
    printf '#!/bin/sh\nexit 101\n' >$policy
    chmod +x $policy
  fi
  apt-get update -q
  DEBIAN_FRONTEND=noninteractive apt-get install -y -q "${packages[@]}"
}
build_drivers() {
  local driver
  cargo build --locked --manifest-path workloads/drivers/Cargo.toml --features "${drivers[*]}"
  [ -e "$CARGO_TARGET_DIR/release/splitbrain" ] || return 0
  for driver in "${drivers[@]}"; do cp "$CARGO_TARGET_DIR/debug/splitbrain-$driver" "$CARGO_TARGET_DIR/release/"; done
}

# Running the steps.

# Keeps the newest line of its input on a terminal, and prints nothing elsewhere.
show_progress() {
  local line
  [ -t 1 ] || { cat >/dev/null; return; }
  while IFS= read -r line; do printf '\r\e[K      %.70s' "$line"; done
  printf '\r\e[K'
}
run_step() { # command, number
  local title="[$2/${#steps[@]}] ${descriptions[$1]}" code
  echo "$title"

  # Within `if` or before `||`, bash would let the step go on after a failed command.
  (set -e; eval "$1") </dev/null 2>&1 | tee "$log" | show_progress
  code=${PIPESTATUS[0]}
  [ "$code" != 0 ] || return 0

  {
    echo "error: this step failed with exit code $code: $title"
    tail -n 30 "$log" | sed 's/^/  | /'
    echo "  = help: remove the cause, and run this script again; it keeps what is installed"
  } >&2
  exit 4
}

for name in "$@"; do
  recipe=(workloads/stores/*/"install-$name.sh")
  [ -f "${recipe[0]}" ] || { printf 'unknown store %s\n%s\n' "$name" "$usage" >&2; exit 2; }
  # shellcheck source=/dev/null
  . "${recipe[0]}"
done
if [ ${#packages[@]} -gt 0 ]; then
  steps=(install_packages "${steps[@]}")
  descriptions[install_packages]="the Debian packages ${packages[*]}"
  instead=
  [[ ${packages[*]} != *openjdk* ]] ||
    instead=$'\n'"  = help: Java needs no root: micromamba create -p $installed/java -c conda-forge openjdk=17, and put $installed/java/bin on PATH"
  if ! has apt-get; then
    problem "this system has no apt-get" "install what Debian calls ${packages[*]}, and run this script again$instead"
  elif ! is_root; then
    problem "only root can install Debian packages" "sudo apt-get install ${packages[*]}, and run this script again$instead"
  fi
fi
if [ ${#drivers[@]} -gt 0 ]; then
  export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
  has cargo || problem "cargo is not on PATH; it is needed to build drivers" \
    "install Rust, which needs no root (https://rustup.rs), or use a release of splitbrain, which contains the drivers"
  step "drivers for ${drivers[*]}, built by cargo, into $CARGO_TARGET_DIR" build_drivers
fi
plan=()
for command in "${steps[@]}"; do plan+=("${descriptions[$command]}"); done
steps+=("${last_steps[@]}")

if [ ${#plan[@]} = 0 ]; then
  echo "already installed: $*"
else
  echo "To install $*, this script installs:"
  printf '  - %s\n' "${plan[@]}"
  [[ ${plan[*]} != *"$installed/"* ]] || echo "To remove a store from $installed, delete its directory."
fi
if [ ${#problems[@]} -gt 0 ]; then
  printf '%s\n' "${problems[@]}" "Nothing was installed." >&2
  exit 4
fi
if $dry_run; then exit; fi

log=$(mktemp)
trap 'rm -f "$log"' EXIT
for index in "${!steps[@]}"; do run_step "${steps[index]}" $((index + 1)); done
