#!/usr/bin/env bash
# Runs a suite of 40 runs as 40 Slurm jobs and merges the results. The verdict must equal that of the whole
# suite on one machine, and must not be a pass if a part is missing.
# Usage: [PARTS=40] scripts/dev/try-slurm.sh    (as root; needs `apt-get install slurmctld slurmd slurm-client munge`)
# Starts a temporary Slurm on loopback, which runs two jobs at a time.
# SPLITBRAIN=FILE uses that binary instead of building one.
set -euo pipefail
cd "$(dirname "$0")/../.."
if [ -z "${SPLITBRAIN:-}" ]; then cargo build --quiet; fi
splitbrain=$(realpath "${SPLITBRAIN:-target/debug/splitbrain}")
folder=$(realpath "$(mktemp -d)")
daemons=()
trap 'kill "${daemons[@]}" 2>/dev/null || true; wait; rm -rf "$folder"' EXIT
cd "$folder"

parts=${PARTS:-40}
{
  echo "suite: slurm"
  echo "target: store"
  echo "defaults: { clients: 3, rate: 150, duration: 2s }"
  echo "runs:"
  for part in $(seq "$parts"); do
    echo "- { name: run-$part, workload: { register: { keys: 2 } }, faults: [{ pause: { node: follower, at: 700ms, for: 300ms } }] }"
  done
} >suite.yaml

# A minimal Slurm. Both daemons listen on loopback only.
chmod 711 .  # munged refuses a socket that not everybody can reach
mkdir state spool
head -c 128 /dev/urandom >munge.key
chmod 400 munge.key
cat >slurm.conf <<CONF
ClusterName=try
SlurmctldHost=$(hostname -s)(127.0.0.1)
SlurmctldPort=26817
SlurmdPort=26818
CommunicationParameters=NoCtldInAddrAny,NoInAddrAny
SlurmUser=root
AuthInfo=socket=$folder/munge.socket
StateSaveLocation=$folder/state
SlurmdSpoolDir=$folder/spool
SlurmctldPidFile=$folder/slurmctld.pid
SlurmdPidFile=$folder/slurmd.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
MpiDefault=none
ReturnToService=2
NodeName=$(hostname -s) NodeAddr=127.0.0.1 CPUs=2
PartitionName=all Nodes=ALL Default=YES
CONF
export SLURM_CONF=$folder/slurm.conf
munged --foreground --key-file=munge.key --socket=munge.socket --pid-file=munge.pid \
  --seed-file=munge.seed --log-file=munge.log >munged.out 2>&1 &
daemons+=($!)
slurmctld -D >slurmctld.log 2>&1 &
daemons+=($!)
slurmd -D >slurmd.log 2>&1 &
daemons+=($!)
for _ in $(seq 60); do
  if timeout 5 sinfo --noheader --states=idle --format=%n 2>/dev/null | grep -q .; then break; fi
  sleep 0.5
done
if ! timeout 5 sinfo --noheader --format='Slurm: %D node with %c processors, %t'; then
  tail munged.out slurmctld.log slurmd.log >&2
  exit 1
fi

cat >part.sh <<'JOB'
#!/bin/sh
# A failed part is not a Slurm failure: its verdict is in its directory.
"$SPLITBRAIN" run suite.yaml --seed 7 --quiet --out "parts/$SLURM_ARRAY_TASK_ID" \
  --part "$SLURM_ARRAY_TASK_ID/$SLURM_ARRAY_TASK_COUNT" || true
JOB
SPLITBRAIN=$splitbrain sbatch --wait --array="1-$parts" --output=part-%a.log part.sh

# Prints the exit code of a command.
code() { "$@" >last.txt 2>&1 && echo 0 || echo $?; }
whole=$(code "$splitbrain" run suite.yaml --seed 7 --quiet)
merged=$(code "$splitbrain" merge parts/*/latest)
echo "the whole suite: exit $whole; $parts parts from Slurm: $(tail -n 1 last.txt)"
rm -r "parts/$parts"
lost=$(code "$splitbrain" merge parts/*/latest)
echo "without part $parts: $(tail -n 1 last.txt)"
if [ "$whole" != "$merged" ] || [ "$lost" != 3 ] || ! grep -q "missing: part $parts/$parts" last.txt; then
  echo "error: expected exit $whole for all parts, and exit 3 that names part $parts without it" >&2
  exit 1
fi
