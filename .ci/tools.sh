# shellcheck shell=bash disable=SC2154 # .ci/run and .ci/steps.sh set the variables.
# Installs and compiles what the steps of a CI job need. Sourced by .ci/run.

# Installs the Debian packages whose programs are missing. A step that needs one of them fails or skips later.
install_packages() { # PROGRAM=PACKAGE...
  local pair missing=()
  if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then return; fi
  for pair; do command -v "${pair%=*}" >/dev/null || missing+=("${pair#*=}"); done

  # `splitbrain install` and `unpack_engine` also need the package lists.
  attempt 3m "package lists" apt-get update -qq
  [ "${#missing[@]}" -gt 0 ] || return 0
  attempt 5m "Debian packages" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "${missing[@]}"
}

install_from_conda() { # name of the environment, packages...
  attempt 5m "installation of $1" micromamba create -q -y -p "$out/$1" --override-channels -c conda-forge "${@:2}"
}

# Succeeds if a program is on PATH, or could be put there from conda-forge.
provide() { # program, package
  command -v "$1" >/dev/null && return
  install_from_conda "$2" "$2" &&
    ln -s "$(find "$out/$2" -name "$1" -executable -not -type d -print -quit)" "$out/bin/$1"
}

# Creates the environment $out/python, with these packages from PyPI.
install_python() { # arguments of `pip install`...
  install_from_conda python python=3.12 pip
  step 5m "Python packages" "$out/python/bin/pip" install -q "$@"
}

# Unpacks a Docker engine, so that no service starts. Without it, its tests skip.
unpack_engine() {
  install_from_conda compose docker-compose || return
  local compose
  compose=$(find "$out/compose" -type f -name docker-compose -print -quit)
  attempt 5m "Docker engine" scripts/dev/engine.sh fetch "$out/engine" "$compose" &&
    export SPLITBRAIN_TEST_ENGINE=$out/engine
}

# The built-in store's tests use etcd as a lock service, and look for it on PATH.
link_etcd() {
  find {"${XDG_DATA_HOME:-$HOME/.local/share}",/usr/local/share}/splitbrain/stores/etcd -path '*/bin/etcd' \
    -exec ln -s {} "$out/bin" \; -quit 2>/dev/null
}

# Runs `cargo test` with a filter. Cargo succeeds if the filter matches nothing, as it would after a rename.
filtered_tests() { # limit, name, command...
  step "$@" && { grep -qE '^test result: ok\. [1-9]' "$out/$2.log" || record "$2" 1 "no test ran"; }
}

restore_dependencies() {
  attempt 5m "cached dependencies" .ci/dependencies.sh restore
}
