# shellcheck shell=bash
# What the scripts in the tables can call. It runs in private network, mount and process namespaces.
#
# Member N is named mN and runs on host N, at 10.9.0.N. Host 9 is the load balancer or bastion.
# $L is the leader, and $F and $G are followers; $F is never on the console's host.
# Each engine's file defines deploy, start, leader, is_ready and write. It also defines `store KEY`, and `has MEMBER KEY`.

# [WAIT_SECONDS=N] wait_for COMMAND…
wait_for() {
  local deadline=$((SECONDS + ${WAIT_SECONDS:-120})) output=wait-$BASHPID.out
  until "$@" >"$output" 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "timed out: $*: $(cat "$output")" >&2; blame_server >&2; return 1; }
    sleep 0.5
  done
}

# An engine's file may redefine this, to start a row again if a known bug in the server explains a timeout.
blame_server() { :; }

not() { ! "$@"; }

# prints PATTERN COMMAND…
prints() { grep -qE "$1" <<<"$("${@:2}" 2>&1)"; }

# remember NAME VALUE: sets a variable for this script and all later ones.
remember() {
  export "$1=$2"
  printf 'export %s=%q\n' "$1" "$2" >>variables
}

# on HOST COMMAND…
on() { ip netns exec "h$1" "${@:2}"; }

# spawn NAME HOST COMMAND…
spawn() {
  ip netns exec "h$2" "${@:3}" >>"$1.log" 2>&1 </dev/null &
  echo $! >"$1.pid"
}

# keep_running COMMAND…: repeats a command until `stop load`.
keep_running() {
  while sleep 0.2; do "$@" || true; done >load.log 2>&1 </dev/null &
  echo $! >load.pid
}

signal() { kill "-$1" "$(cat "$2.pid")"; }
end() {
  local name
  for name in "${@:2}"; do signal "$1" "$name"; done
  for name in "${@:2}"; do wait_for not signal 0 "$name"; done
}
crash() { end KILL "$@"; }
stop() { end TERM "$@"; }
restart() { stop "$1"; start "$1"; }

# network [HOST]: creates the hosts. The console runs on HOST, or else on one of its own.
network() {
  local n
  ip link set lo up
  ip link add lan type bridge
  ip addr add "10.9.0.${1:-100}/24" dev lan
  ip link set lan up
  for n in 1 2 3 4 5 9; do
    mkdir "d$n"
    mount -t tmpfs -o size=4g tmpfs "d$n"
    if [ "$n" = "${1:-}" ]; then ip netns attach "h$n" $$; continue; fi
    ip netns add "h$n"
    ip link add "port$n" type veth peer name lan netns "h$n"
    ip link set "port$n" master lan up
    printf '%s\n' 'link set lo up' 'link set lan up' "addr add 10.9.0.$n/24 dev lan" | on $n ip -batch -
  done
}

# drop HOST MATCH…: drops the matching packets that arrive at a host.
drop() { on "$1" nft "add table ip faults; add chain ip faults input { type filter hook input priority 0; }; add rule ip faults input ${*:2} drop"; }

# block FROM TO: FROM can no longer connect to the peer port of TO. The opposite direction still works.
block() { drop "$2" ip saddr "10.9.0.$1" tcp dport "$PEER_PORT"; }
separate() { block "$1" "$2"; block "$2" "$1"; }
heal() { local n; for n in 1 2 3 4 5; do on $n nft flush ruleset; done; }

# throttle HOST RATE: limits the bandwidth from the other members to a host.
throttle() { drop "$1" ip saddr 10.9.0.1-10.9.0.5 limit rate over "$2" kbytes/second; }

fill_disk() { mount -o "remount,size=$(($(du -sk "d$1" | cut -f1) + 64))k" "d$1"; cat /dev/zero >"d$1/filler" || true; }
free_disk() { mount -o remount,size=4g "d$1"; rm "d$1/filler"; }
wipe() { find "d$1" -mindepth 1 -delete; }

# delay_syncs MEMBER TIME: lasts until `crash diskMEMBER`.
delay_syncs() {
  spawn "disk$1" "$1" strace -f -o /dev/null -e trace=fsync,fdatasync -e "inject=fsync,fdatasync:delay_enter=$2" -p "$(cat "$1.pid")"
  wait_for grep -q attached "disk$1.log"
}

# From now on, the console reaches only host 9.
hide_members() { nft 'add table ip bastion; add chain ip bastion output { type filter hook output priority 0; }; add rule ip bastion output ip daddr 10.9.0.1-10.9.0.5 drop'; }

# balance [LINE…]: starts HAProxy, which takes the members in turn.
balance() {
  printf '%s\n' global 'maxconn 100' 'listen members' "bind 10.9.0.9:$API_PORT" 'balance roundrobin' 'option redispatch 1' \
    'timeout connect 1s' 'timeout client 1m' 'timeout server 1m' "$@" >haproxy.cfg
  printf "server m%s 10.9.0.%s:$API_PORT check inter 500\n" 1 1 2 2 3 3 >>haproxy.cfg
  spawn balancer 9 haproxy -db -f haproxy.cfg
}

# forward MEMBER: like `ssh -L`, the forwarded port accepts connections even if the member is down.
forward() { spawn "forward$1" 9 socat "TCP-LISTEN:900$1,fork,reuseaddr" "TCP:10.9.0.$1:$API_PORT"; }
forward_all() {
  forward 1; forward 2; forward 3
  hide_members
  remember FLAGS "--endpoints $ENGINE://10.9.0.9:9001,10.9.0.9:9002,10.9.0.9:9003 --no-discover"
}

# certificate NAME CA [END [NAMES]]: writes NAME.crt and NAME.key, and creates the CA if necessary.
certificate() {
  local key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
  local names=${4:-IP:10.9.0.1,IP:10.9.0.2,IP:10.9.0.3,IP:10.9.0.4,IP:127.0.0.1,DNS:server.global.nomad,DNS:server.dc1.consul}
  [ -e "$2.crt" ] || openssl req -x509 "${key[@]}" -keyout "$2.key" -out "$2.crt" -subj "/CN=$2" -days 3650
  : >index
  printf '%s\n' '[ca]' default_ca=own '[own]' database=index new_certs_dir=. rand_serial=yes default_md=sha256 policy=any \
    x509_extensions=leaf '[any]' commonName=supplied '[leaf]' "subjectAltName=$names" extendedKeyUsage=serverAuth,clientAuth >ca.cnf
  openssl req -new "${key[@]}" -keyout "$1.key" -subj "/CN=$1" -out request
  openssl ca -batch -notext -config ca.cnf -cert "$2.crt" -keyfile "$2.key" -in request -out "$1.crt" \
    -startdate "$(date -ud '-1 year' +%y%m%d%H%M%SZ)" -enddate "$(date -ud "${3:-1 year}" +%y%m%d%H%M%SZ)"
} 2>>openssl.log

# policy PRODUCT: prints the policy that the guide recommends.
policy() { sed -n "/^# $1\$/,/^\`/p" "$TABLES/../../docs/guide/vault-nomad-consul.md" | sed '$d'; }

all_ready() { is_ready 1 && is_ready 2 && is_ready 3; }

assign_roles() {
  wait_for prints '^[1-5]$' leader
  set_roles "$(leader)"
}

# set_roles LEADER
set_roles() {
  remember L "$1"
  remember F "$((L == 3 ? 2 : 3))"
  remember G "$((L == 1 ? 2 : 1))"
}

# rejoin MEMBER: starts a member and waits until it works again.
rejoin() { start "$1"; wait_for is_ready "$1"; }

rolling_restart() {
  local n
  for n in "$F" "$G" "$L"; do
    stop "$n"
    wait_for write
    rejoin "$n"
    wait_for all_ready
  done
}

# console SUBCOMMAND…
console() {
  local flags
  read -ra flags <<<"$FLAGS"
  raft-tui "$@" "${flags[@]}"
}

# start_console: runs `watch` until the row ends.
start_console() {
  console watch >console.log 2>&1 </dev/null &
  wait_for grep -q '^=' console.log
}

# accept_new_data: waits for the warning that `check` gives for five minutes after a restore, and then skips that time.
accept_new_data() {
  wait_for prints 'the data was replaced' console check --expect "$MEMBERS"
  remember RAFT_TUI_NO_PAST 1
}

# quoted TEXT: prints the command with this text from the last answer of `why`.
# shellcheck disable=SC2016  # The backticks are those of the answer.
quoted() { grep -o '`[^`]*`' answer | tr -d '`' | grep -F -e "$1" | sed -n 1p; }

# printed TEXT [PLACEHOLDER=VALUE…]: runs that command, and changes nothing in it but these placeholders.
printed() {
  local command pair
  command=$(quoted "$1") || return
  for pair in "${@:2}"; do command=$(sed -E "s|\b${pair%%=*}\b|${pair#*=}|g" <<<"$command"); done
  eval "$command"
}

# ask_for TEXT: asks `why` again, until its answer has this text.
ask_for() { wait_for answers "$1"; }
answers() { console why >answer 2>&1; cat answer; grep -qF -e "$1" answer; }

# peers_json FILE ID=ADDRESS…: writes the file in the form that the guide gives.
peers_json() {
  local form pair
  form=$(grep '^\[{"id"' "$TABLES/../../docs/guide/vault-nomad-consul.md")
  for pair in "${@:2}"; do
    sed "s/SERVER-ID/${pair%=*}/; s/HOST:RAFT-PORT/${pair#*=}/" <<<"$form"
  done | jq -s add >"$1"
}

# empty_as_printed MEMBER: keeps a lost member from undoing a recovery, if `why` has said how.
empty_as_printed() { grep -qF 'Empty the data directory of each lost server' answer; wipe "$1"; }

# Succeeds if the members form one cluster, which still has what `store before` wrote.
has_kept_data() {
  local n
  wait_for store after
  for n in $(seq "$MEMBERS"); do wait_for has "$n" before; wait_for has "$n" after; done
}

umask 077
export CHECKPOINT_DISABLE=1 AWS_EC2_METADATA_DISABLED=true SNOWFLAKE_DISABLE_PLATFORM_DETECTION=true
export MEMBERS=3 FLAGS="--endpoints $ENGINE://10.9.0.1,10.9.0.2,10.9.0.3"
touch variables
# shellcheck source=/dev/null
. ./variables
# shellcheck source=/dev/null
. "$TABLES/$ENGINE.sh"
