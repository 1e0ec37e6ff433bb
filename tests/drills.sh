#!/usr/bin/env bash
# Runs drills through ssh hooks on real servers, and compares each report with what an independent client saw.
#
# Usage: [JOBS=N] tests/drills.sh PROGRAM [PATTERN]    runs the rows that match, by default all
#   ENGINE/suite                      the suite `hooks`; Vault uses examples/vault-drill
#   ENGINE/dry-run                    `--dry-run`, refused runs and `drill undo`
#   ENGINE/FAULT/DISTURBANCE/PHASE    something goes wrong before, during or after the fault
#
# Each of the JOBS (2) needs an idle core. Otherwise the probes time out, and the console reports its own pauses.
# The output and the report of each row are kept in target/drills.
# It needs root, openssh-server, sudo, the packages in tests/packages.txt, and `tests/servers.sh etcd-3.5 nats vault nomad consul`.
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: $0 PROGRAM [PATTERN]" >&2; exit 64; }
program=$(realpath "$1")
cd "$(dirname "$0")/.."

rows=(
  {etcd,nats,vault,nomad,consul}/suite
  {etcd,vault}/dry-run
  etcd/pause/{console-{stops,stutters,interrupted,killed},network-{blinks,fails},leader-hidden}/{before,during,after}
  etcd/pause/{ssh-refused,target-{dies,restarts},bystander-{dies,restarts,freezes},data-{restored,replaced}}/{before,during,after}
  etcd/{pause,crash,isolate}/{hook-{misses,swapped,keeps}/before,{hook-dies,application-fails}/during}
  etcd/{crash,isolate}/{network-blinks,target-restarts,bystander-dies}/during
  {nats,vault,nomad,consul}/pause/{network-blinks,target-restarts,bystander-dies}/during
  {nats,vault,nomad,consul}/isolate/hook-misses/before
  vault/crash/stays-sealed/before
)

# run PROGRAM ROW [again]
run() {
  local kept=$PWD/target/drills/${2//\//.} servers
  servers=$(printf '%s:' "$PWD"/target/servers/{etcd-3.5,nats,vault,nomad,consul})
  rm -rf "$kept"
  mkdir -p "$kept"
  if env -i PATH="$servers/usr/local/sbin:/usr/sbin:/usr/bin" HOME=/run LANG=C.UTF-8 timeout --signal KILL 1200 \
    unshare -nmp --kill-child --mount-proc bash tests/deployments/drills.sh "$1" "$2" "$kept" >"$kept/result" 2>"$kept/errors"; then
    echo "PASS $2: $(cat "$kept/result")"
  elif [ $? = 75 ] && [ -z "${3:-}" ]; then
    echo "AGAIN $2: the console paused, which this row did not plan"
    run "$1" "$2" again
  else
    echo "FAIL $2: $(cat "$kept/result"; tail -n 3 "$kept/errors")"
    return 1
  fi
}
export -f run
printf '%s\n' "${rows[@]}" | grep -E "${2:-.}" | xargs -r -n 1 -P "${JOBS:-2}" bash -c 'run "$@"' - "$program"
