# shellcheck shell=bash
# The faults and the healthy disturbances of generated cases. Each starts in the background, and lasts until the case ends.

clients() { spawn "clients-$1" 9 python3 "$TABLES/clients.py" "$@"; }
background() { "$@" >>background.log 2>&1 </dev/null & }

# On NATS, the leader that matters to clients is that of their stream.
if [ "$ENGINE" = nats ]; then
  assign_roles() {
    wait_for prints '^[1-3]$' stream_leader
    set_roles "$(stream_leader)"
  }
  stream_leader() { monitor 1 'jsz?streams=1' | jq -r '.account_details[0].stream_detail[0].cluster.leader[1:]'; }
fi

# now_and_then ON OFF COMMAND…: runs a command for ON seconds at a time.
now_and_then() { while :; do timeout -s KILL "$1" "${@:3}" || true; sleep "$2"; done; }

# stall MEMBER PAUSE RUN: the process alternates between a pause and running, in seconds.
stall() { background stall_loop "$@"; }
stall_loop() { while :; do signal STOP "$1" || true; sleep "$2"; signal CONT "$1" || true; sleep "$3"; done; }

# slow_disk MEMBER DELAY ON OFF
slow_disk() {
  background now_and_then "$3" "$4" \
    strace -qq -f -o /dev/null -e trace=fsync,fdatasync -e "inject=fsync,fdatasync:delay_enter=$2" -p "$(cat "$1.pid")"
}

# bad_link HOST ROUND_TRIP_MS LOSS_PERCENT peers|all ON PERIOD SEED
bad_link() {
  ip link add "wire$1" type veth peer name "plug$1"
  ip link set "wire$1" up
  ip link set "plug$1" master lan up
  ip link set "port$1" nomaster
  background python3 "$TABLES/wire.py" "port$1" "wire$1" "${@:2}"
}

# restarts MEMBER SECONDS…: kills the member after each of these times in turn, and starts it 2 s later.
restarts() { background restart_loop "$@"; }
restart_loop() {
  local seconds
  while :; do
    for seconds in "${@:2}"; do
      crash "$1"; sleep 2; start "$1"
      [ "$ENGINE" != vault ] || unseal "$1"
      sleep "$seconds"
    done
  done
}

# overload MEMBER CLIENTS ON OFF: the member gets one core at a low priority, so that it does not starve other cases.
overload() {
  local thread
  on 9 python3 "$TABLES/clients.py" fill "$L" 200
  wait_for taskset -acp 0 "$(cat "$1.pid")" # fails if a thread exits meanwhile
  for thread in "/proc/$(cat "$1.pid")/task"/*; do renice 5 "${thread##*/}" >/dev/null || true; done
  background now_and_then "$3" "$4" ip netns exec h9 nice -n 5 python3 "$TABLES/clients.py" read "$1" "$2"
}

# growth MEMBER PAUSE: clients store more and more. Where the engine has no limit of its own, the member's disk is small.
growth() {
  case $ENGINE in
    etcd | nats) ;;
    *) mount -o "remount,size=$(($(du -sk "d$1" | cut -f1) + 16000))k" "d$1" ;;
  esac
  clients fill "$L" 0 "$2"
}

# Twelve more clients write, and one reads a large value 100 times a second.
steady_load() {
  on 9 python3 "$TABLES/clients.py" fill "$L" 1
  spawn load 9 python3 "$TABLES/clients.py" write 1 2 3 1 2 3 1 2 3 1 2 3
  spawn reader 9 nice -n 10 python3 "$TABLES/clients.py" poll "$G"
}

restart_one() { crash "$F"; rejoin "$F"; wait_for all_ready; }

busy_host() { background nice -n 3 sh -c 'while :; do :; done'; }

step_down() {
  case $ENGINE in
    etcd) ctl "$L" move-leader "$(member_id "$F")" ;;
    nats) api STREAM.LEADER.STEPDOWN.ORDERS ;;
    vault) api "$L" sys/step-down '{}' ;;
    native) console ctl transfer "n$F" --arm test ;;
    *) stop "$L"; wait_for write; rejoin "$L" ;;
  esac
}

# Stops all members, and founds the cluster again with the same names and addresses.
found_again() {
  crash 1 2 3
  wipe 1; wipe 2; wipe 3
  # shellcheck disable=SC2317  # `deploy` calls it.
  network() { :; }
  rm -rf token certs
  remember FLAGS "${FLAGS% --token-file token}"
  deploy
}
