#!/usr/bin/env bash
# The steps of the action in this directory: action.sh install | allow-namespaces | test | pack
# action.yml passes its inputs in environment variables. harness/tests/cli/ci_recipes.rs runs this script.
set -euo pipefail

# Splits a line into the array `words`. Quotes work as in a shell, but nothing is expanded.
split() {
  local list=$RUNNER_TEMP/splitbrain-arguments
  xargs --no-run-if-empty printf '%s\0' <<<"$1" >"$list"
  mapfile -d '' words <"$list"
}

download_release() { # directory
  local archive address=$GITHUB_SERVER_URL/$ACTION_REPOSITORY/releases/download/$ACTION_REF
  archive=splitbrain-$(uname -m)-unknown-linux-gnu.tar.gz

  mkdir -p "$1"
  curl --silent --show-error --fail --location --retry 3 --output-dir "$1" --remote-name-all \
    "$address/$archive" "$address/$archive.sha256"
  (cd "$1" && sha256sum --check --quiet "$archive.sha256")
  tar --extract --file "$1/$archive" --directory "$1" --strip-components=1
}

# The program always has the version of the action: a release for a version tag, and otherwise a build of the
# sources that came with the action.
install() {
  local directory=$RUNNER_TEMP/splitbrain
  if [ ! -x "$directory/bin/splitbrain" ]; then
    case $ACTION_REF in
      v[0-9]*) download_release "$directory" ;;
      # In the user's checkout, rustup would obey their rust-toolchain.toml.
      *) (cd "$GITHUB_ACTION_PATH/../../.." && cargo install --locked --path . --root "$directory") ;;
    esac
  fi
  echo "$directory/bin" >>"$GITHUB_PATH"

  split "$STORES"
  [ ${#words[@]} = 0 ] || "$directory/bin/splitbrain" install "${words[@]}"
}

# Ubuntu 24.04 forbids the user namespaces that the packet switch and disk faults need. Only a hosted runner,
# which is discarded after the job, is ours to change.
allow_namespaces() {
  local setting=kernel.apparmor_restrict_unprivileged_userns
  [ "${RUNNER_ENVIRONMENT:-}" = github-hosted ] || return 0
  [ "$(sysctl --values "$setting" 2>/dev/null)" = 1 ] || return 0
  sudo --non-interactive sysctl --write "$setting=0" ||
    echo "::warning::Cannot allow user namespaces, so power failures, disk errors and crash images cannot be tested."
}

# The summary and the upload read `runs/`.
refuse_other_directory() {
  local word
  for word in "${words[@]}"; do
    if [[ $word == --out || $word == --out=* ]]; then
      echo "::error::The action keeps its results in runs/, so remove --out from its command."
      exit 2
    fi
  done
}

# Runs a command whose output may quote the store, so the runner must not obey a line such as `::error::`. The
# runner reads stdout and stderr separately, so only one stream keeps the output between our two lines.
as_plain_text() {
  local token status=0
  token=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
  echo "::stop-commands::$token"
  "$@" 2>&1 || status=$?
  printf '\n::%s::\n' "$token"
  return "$status"
}

# Sets `code`. If the job is cancelled, Splitbrain is told to stop, so that it still writes its report.
run_splitbrain() {
  # A command that cannot start would leave the link to earlier results.
  rm -f runs/latest

  # The shell would make a background command, and thus every node, ignore these two signals.
  env --default-signal=INT,QUIT splitbrain "${words[@]}" &
  local pid=$!
  trap 'kill "$pid" 2>/dev/null || true' INT TERM

  # A signal ends `wait` early.
  while kill -0 "$pid" 2>/dev/null; do wait "$pid" || true; done
  code=0
  wait "$pid" || code=$?
}

# Prints a file as a code block, in a fence that is longer than any run of backticks in it.
fenced() {
  local fence='```'
  while grep --quiet --no-messages --fixed-strings "$fence" "$1"; do fence+='`'; done
  printf '%s\n' "${fence}text" "$(cat "$1")" "$fence"
}

summarize() {
  if [ ! -e runs/latest ]; then
    echo "Splitbrain exited with code $code, and left no results in \`runs/\`. The log says why."
  elif [ "${words[0]}" = run ]; then
    splitbrain report runs/latest --format markdown
  else
    fenced runs/latest/report.txt
  fi >>"$GITHUB_STEP_SUMMARY"
}

test_store() {
  split "$COMMAND"
  refuse_other_directory
  as_plain_text run_splitbrain

  # An error in the summary must not replace the verdict.
  as_plain_text summarize || true
  [ ! -e runs/latest ] || splitbrain report runs/latest --format github || true
  exit "$code"
}

pack() {
  local archive=$RUNNER_TEMP/splitbrain-runs.tar
  rm -f "$archive"
  [ ! -d runs ] || as_plain_text splitbrain archive "$archive"
}

case $* in
  install) install ;;
  allow-namespaces) allow_namespaces ;;
  test) test_store ;;
  pack) pack ;;
  *) echo "usage: action.sh install | allow-namespaces | test | pack" >&2 && exit 2 ;;
esac
