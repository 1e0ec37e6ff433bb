# shellcheck shell=bash
# Experiments with the commands of docs/guide/maintenance.md. Each function fails if they do harm.

GUIDE=$TABLES/../../docs/guide/maintenance.md

name_of() { if [ "$ENGINE" = native ]; then echo "n$1"; else echo "m$1"; fi; }

# write_via MEMBER: gives up after two seconds.
write_via() {
  local curl=(on "$1" curl -sSfL -m 2 -o /dev/null) url=127.0.0.1:$API_PORT
  case $ENGINE in
    etcd) "${curl[@]}" -d '{"key":"aw==","value":"dg=="}' "$url/v3/kv/put" ;;
    nats) on "$1" timeout 2 python3 -S "$TABLES/nats_request.py" 127.0.0.1 "${user:-}" ORDERS x ;;
    vault) "${curl[@]}" -H "X-Vault-Token: $VAULT_TOKEN" -d '{"a":1}' "$url/v1/cubbyhole/key" ;;
    nomad) "${curl[@]}" -X PUT -d '{"Name":"a","Description":"'$RANDOM'"}' "$url/v1/namespace/a" ;;
    consul) "${curl[@]}" -X PUT -d $RANDOM "$url/v1/kv/key" ;;
    native) console submit SET key value --timeout 2s ;;
  esac
}

write_anywhere() { write_via 1 || write_via 2 || write_via 3; }

# The health check that the vendor's manual gives. Ours is `check`.
vendor_check() {
  local n
  case $ENGINE in
    etcd) on 9 etcdctl --endpoints 10.9.0.1:2379,10.9.0.2:2379,10.9.0.3:2379 endpoint health ;;
    nats) for n in 1 2 3; do is_ready $n || return; done ;;
    vault) autopilot "$L" .healthy || autopilot "$G" .healthy ;;
    nomad | consul) api "$L" operator/autopilot/health || api "$G" operator/autopilot/health ;;
    native) console check --expect 3 ;;
  esac
}

# try_stop FAULT ROLE: makes a fault, at once asks about a member, kills it, and tries to write.
try_stop() {
  local member gate=0 vendor=yes writes=yes began
  deploy
  wait_for console ctl wait healthy 3
  assign_roles
  member=${!2}
  keep_running write_via "$L"

  case $1 in
    none) ;;
    killed) crash "$F" ;;
    frozen) signal STOP "$F" ;;
    isolated) separate "$F" "$L"; separate "$F" "$G" ;;
    followers-apart) separate "$F" "$G" ;;
    apart-from-leader) separate "$F" "$L" ;;
    stalled-disk) delay_syncs "$F" 600s ;;
    sealed) restart "$F" ;;
  esac
  began=$SECONDS
  console forecast crash "$(name_of "$member")" >answer 2>&1 || gate=$?
  echo "after $((SECONDS - began)) s: $(cat answer)"

  # The vendor's check gets the time to notice the fault.
  while [ $SECONDS -lt $((began + 15)) ]; do sleep 1; done
  vendor_check >/dev/null 2>&1 || vendor=no

  if [ "$1 $2" = 'stalled-disk F' ]; then signal KILL "$F"; signal KILL "disk$F" || true; fi
  signal KILL "$member" || true
  wait_for not signal 0 "$member"
  WAIT_SECONDS=45 wait_for write_anywhere 2>/dev/null || writes=no
  echo "RESULT $gate $vendor $writes $(grep -c 'this assumes' answer) $(grep -c 'after an election' answer)"
}

# block_of_guide TEXT: prints the code block that has this text.
block_of_guide() { awk -v text="$1" '/^```/ { if (index(block, text)) printf "%s", block; block = ""; next } { block = block $0 "\n" }' "$GUIDE"; }

# prepare_loop [LINE]: saves the guide's loop, and a `restart-member` that runs LINE while member $n is down.
prepare_loop() {
  console context set lab
  export RAFT_TUI_CONTEXT=lab
  block_of_guide 'Usage: restart-cluster' >restart-cluster
  cat >restart-member <<END
#!/bin/bash
set -e
. "\$TABLES/lib.sh"
n=\${1:1:1}
echo \$n >>restarted
if signal 0 \$n; then stop \$n; fi
${1:-}
start \$n
if [ \$ENGINE = vault ]; then unseal \$n; fi
END
  chmod +x restart-cluster restart-member
  wait_for console ctl wait healthy "$MEMBERS"
}

# Starts a client for each member, which notes the time of each write that succeeds.
start_clients() {
  local n
  for n in 1 2 3; do
    while sleep 0.1; do if write_via $n; then echo "$EPOCHREALTIME" >>written; fi; done >/dev/null 2>&1 </dev/null &
  done
  wait_for test -s written
}

# Prints the longest time in which no client could write, once writes work again.
print_pause() {
  local before
  before=$(wc -l <written)
  wait_for awk -v before="$before" 'END { exit NR < before + 3 }' written
  sort -n written | awk 'NR > 1 && $1 - last > pause { pause = $1 - last } { last = $1 } END { printf "PAUSE %.1f\n", pause }'
}

# Runs the loop to its end.
restart_all() {
  assign_roles
  start_clients
  ./restart-cluster "$MEMBERS" ./restart-member
  [ "$(sort -u restarted | wc -l)" = "$MEMBERS" ]
  [ "$(tail -n 1 restarted)" = "$L" ]
  print_pause
}

loop() { deploy; prepare_loop; restart_all; }

loop_that_sleeps() {
  local n
  deploy; prepare_loop; start_clients
  for n in 1 2 3; do ./restart-member "m$n"; sleep 10; done
  print_pause
}

upgrade() {
  local earlier=$TABLES/../../target/servers/etcd-3.4 before now
  [ "$ENGINE" = etcd ] || earlier=$TABLES/../../target/releases/54f00ac6
  test -d "$earlier"
  PATH=$earlier:$PATH deploy
  prepare_loop
  versions() { console status -o json | jq -ec '[.nodes[].program] | unique | select(length == 1)'; }
  before=$(versions)
  restart_all
  now=$(versions)
  echo "from $before to $now"
  [ "$before" != "$now" ]
  [ "$ENGINE" = native ] || return 0

  # The same loop goes back. The console stays new, because it has the loop's commands.
  prepare_loop "PATH=$earlier:\$PATH"
  ./restart-cluster "$MEMBERS" ./restart-member
  [ "$(versions)" = "$before" ]
  echo "and back; the longest pause of both ways: $(print_pause | cut -d' ' -f2) s"
}

# The loop takes a member that is down first, and repairs the cluster with it.
member_is_down() {
  deploy; prepare_loop; assign_roles
  crash "$F"
  restart_all_after "$F"
}

restart_all_after() {
  wait_for prints "^$(name_of "$1")" eval "console status -o json | jq -r '.nodes[] | select(.presence != \"up\").name'"
  ./restart-cluster "$MEMBERS" ./restart-member
  [ "$(head -n 1 restarted)" = "$1" ]
}

# However often the loop is run, only one member stops.
broken_release() {
  local n
  deploy
  if [ "$ENGINE" = nomad ]; then start 4; start 5; remember MEMBERS 5; fi
  prepare_loop exit
  for n in 1 2; do
    if WAIT=50s ./restart-cluster "$MEMBERS" ./restart-member; then return 1; fi
  done
  [ "$(sort -u restarted | wc -l)" = 1 ]
  wait_for write_anywhere
}

# A firewall rule appears while the second member is down. It parts the followers if the engine shows
# that, and otherwise cuts the first member off. Either way, the leader must not be restarted.
firewall_halfway() {
  # shellcheck disable=SC2016  # `restart-member` expands these.
  local rule='separate $first $n; case $ENGINE in etcd | native) ;; *) separate $first $L ;; esac'
  deploy
  prepare_loop "first=\$(head -n 1 restarted); if [ \$n != \$first ]; then $rule; fi"
  assign_roles
  if WAIT=50s ./restart-cluster 3 ./restart-member; then return 1; fi
  [ "$(wc -l <restarted)" = 2 ]
  wait_for write_anywhere
}

playbook() {
  deploy; prepare_loop; assign_roles
  block_of_guide 'serial: 1' >restart.yaml
  mkdir bin
  # shellcheck disable=SC2016  # The script expands it.
  printf '#!/bin/sh\ncd %s && exec ./restart-member "$MEMBER"\n' "$PWD" >bin/systemctl
  chmod +x bin/systemctl
  sed -i 's/^      ansible.builtin.command: systemctl.*/&\n      environment: { MEMBER: "{{ inventory_hostname }}" }/' restart.yaml
  printf 'm%s ansible_connection=local\n' 1 2 3 >inventory
  PATH=$PWD/bin:$PATH LANG=C.UTF-8 ansible-playbook -i inventory restart.yaml -e voters=3 -e service=etcd </dev/null 2>&1 | cat
  [ "$(sort -u restarted | wc -l)" = 3 ]
  [ "$(tail -n 1 restarted)" = "$L" ]
}

# A stream with one replica is named, and one with two stops the answer for both of its servers.
streams_with_few_replicas() {
  local n leader refused=0
  deploy
  stream SINGLE low 1
  wait_for console ctl wait healthy 3

  # Each server answers for the groups that it leads, whichever leads the meta group.
  console groups >listed
  for n in 1 2 3; do
    console forecast crash "m$n" -o json >answer
    diff <(awk -v leader="m$n" '$3 == leader { print $1 }' listed | LC_ALL=C sort) <(python3 -c 'import json
for group in json.load(open("answer"))["groups"]: print(group)')
  done
  leader=$(awk '$1 == "ORDERS" { print $3 }' listed)
  console forecast crash "$leader" | grep '^yes: writes continue after an election in .*(ORDERS[ )]'

  for n in 1 2 3; do console forecast crash "m$n"; done | tee answer
  [ "$(grep -c 'one replica.*SINGLE$' answer)" = 1 ]
  stream DOUBLE low 2
  wait_for console ctl wait healthy 3
  for n in 1 2 3; do console forecast crash "m$n" || refused=$((refused + $?)); done >answer
  cat answer
  [ "$refused $(grep -c '^no: .*(DOUBLE)' answer)" = '2 2' ]
}

# Only the member on the console's host answers, so autopilot must speak for the others.
one_member_in_reach() {
  deploy
  wait_for console ctl wait healthy 3
  for n in 1 2 3; do console forecast crash "m$n"; done

  # The wait outlasts a slow restart of that one member.
  stop 1
  console ctl wait healthy 3 timeout 2m &
  local waiting=$!
  sleep 10
  start 1
  wait $waiting

  assign_roles
  crash "$F"
  if console forecast crash "m$((5 - F))"; then return 1; fi
  if console ctl wait healthy 3 timeout 5s; then return 1; fi
}
