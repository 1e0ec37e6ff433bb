# shellcheck shell=bash
# Breaks one real cluster for the manual. `tests/pictures.sh --record` runs this in private namespaces, as: pictures.sh PROGRAM NAME
set -e
root=$PWD name=$2
mount -t tmpfs tmpfs /run
cd /run
mkdir bin
ln -s "$1" bin/raft-tui
# The demo uses only the helpers that all engines share.
export PATH=/run/bin:$PATH TMPDIR=/run TABLES=$root/tests/deployments ENGINE=${name/demo/etcd} DEPLOYMENT=default
# shellcheck source=tests/deployments/lib.sh
. "$TABLES/lib.sh"

terminal() { tmux -u -S /run/terminal "$@"; }
until_shown() { wait_for prints "$1" terminal capture-pane -p || { terminal capture-pane -p >&2; return 1; }; }
is_on_all_cards() { [ "$(terminal capture-pane -p | grep -oF "$1" | wc -l)" -ge 5 ]; }
operate() { terminal send-keys -l ":$1"; terminal send-keys Enter; }

# open_dashboard ARGUMENT…
open_dashboard() {
  terminal new-session -d -x 120 -y 40 raft-tui "$@" --record recording.rtd
  until_shown 'writes (work|idle|ok)'
}

save_recording() {
  terminal send-keys q
  wait_for not terminal has-session
  install -Dm 644 recording.rtd "$root/tests/fixtures/pictures/$name.rtd"
}

# sample PAGE PATTERN: runs the command in the page's first `console` block until it prints PATTERN, and puts the output below it.
sample() {
  local page=$root/$1 command
  command=$(sed -n 's/^\$ \(raft-tui [a-z].*\)/\1/p' "$page" | sed -n 1p)
  wait_for eval "$command | tee sample; grep -q '$2' sample"
  awk '/^```$/ { skips = 0 } !skips; /^\$ raft-tui [a-z]/ && !done { system("cat sample"); skips = done = 1 }' "$page" >updated
  cat updated >"$page"
}

record_demo() {
  local leader
  open_dashboard --nodes 5 --memory --seed 1
  operate 'submit SET city Oslo'
  wait_for is_on_all_cards 'city = Oslo'
  leader=$(terminal capture-pane -p | sed -n '1s/.*n\([1-5]\) leads.*/\1/p')
  operate stop
  operate "partition $leader,$((leader % 5 + 1))"
  operate "submit via n$leader SET city Rome"
  operate resume
  until_shown '!Rome!'
  until_shown 'writes work'
  operate 'submit SET city Lima'
  wait_for prints 'Lima.*Lima' terminal capture-pane -p
  sleep 1
  save_recording
}

# The pauses below give the charts some history, before and after the fault.
record_etcd() {
  deploy
  assign_roles
  keep_running ctl "$L" put key value
  open_dashboard attach etcd://10.9.0.1
  sleep 25
  separate "$L" "$F"
  until_shown 'cut off'
  sample README.md 'cut off'
  sleep 10
  save_recording
}

record_nats() {
  deploy
  assign_roles
  stream INVOICES low
  crash "$F" 2>/dev/null
  wait_for eval "console groups -o json | jq -e 'all(.groups[]; .state == \"warning\")'"
  sample docs/guide/nats.md warning
}

record_vault() {
  deploy
  assign_roles
  keep_running write
  open_dashboard attach vault://10.9.0.1,10.9.0.2,10.9.0.3 --token-file token
  sleep 15
  restart "$F"
  until_shown SEALED
  sleep 10
  save_recording
}

"record_$name" >/dev/null
