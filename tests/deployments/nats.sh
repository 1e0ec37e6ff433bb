# shellcheck shell=bash
# Deployments of NATS, each with the stream ORDERS and one consumer on the first three servers.
export API_PORT=8222 PEER_PORT=6222
case $DEPLOYMENT in production | five | supercluster) user=shop ;; *) user= ;; esac

# urls PORT FIRST LAST
urls() { seq -s, -f "nats://10.9.0.%g:$1" "$2" "$3"; }

# start MEMBER [NAME]
start() {
  local tls='tls { cert_file: server.crt, key_file: server.key, ca_file: ca.crt }' monitor=https_port tags=()
  local cluster=lab first=${FIRST:-1} last=$MEMBERS gateway=
  if [ "$DEPLOYMENT" = supercluster ]; then
    if [ "$1" -le 3 ]; then last=3; else cluster=west first=4; fi
    # NATS derives the first quorum from these lists. If they omit servers, each cluster can elect its own leader.
    gateway="gateway { name: $cluster, listen: 10.9.0.$1:7222, gateways: [{name: lab, urls: [$(urls 7222 1 3)]}, {name: west, urls: [$(urls 7222 4 5)]}] }"
  fi
  [ "$DEPLOYMENT" = production ] || { tls=; monitor=http_port; }
  [ "$1" -gt 3 ] || tags+=("low,")
  [ "$1" -lt 3 ] || tags+=(high)
  cat >"$1.conf" <<END
server_name: ${2:-m$1}
server_tags: [${tags[*]}]
$monitor: 8222
$tls
jetstream { store_dir: d$1, max_file_store: ${LIMIT:-1GB}, ${JETSTREAM:-} }
cluster { name: $cluster, listen: 10.9.0.$1:6222, routes: [$(urls 6222 "$first" "$last")], $tls }
$gateway
${EXTRA:-}
END
  [ -z "$user" ] || cat >>"$1.conf" <<END
accounts {
  SHOP { jetstream: enabled, users: [{user: shop, password: secret}] }
  OTHER { jetstream: enabled, users: [{user: other, password: secret}] }
  SYS { users: [{user: system, password: secret}] }
}
system_account: SYS
END
  spawn "$1" "$1" nats-server -c "$1.conf"
}

# monitor MEMBER PATH
monitor() {
  local scheme=http
  [ "$DEPLOYMENT" != production ] || scheme=https
  on 9 curl -sm 2 --cacert ca.crt "$scheme://10.9.0.$1:8222/$2"
}

# request MEMBER SUBJECT [BODY [TIMES]]
request() { on 9 python3 "$TABLES/nats_request.py" "10.9.0.$1" "$user" "${@:2}"; }
api() { wait_for request "${L:-1}" "\$JS.API.$1" "${2:-}"; }

# stream NAME TAG [REPLICAS [STORAGE]]
stream() { api "STREAM.CREATE.$1" '{"name":"'"$1"'","placement":{"tags":["'"$2"'"]},"num_replicas":'"${3:-3}"',"storage":"'"${4:-file}"'"}'; }

# publish COUNT: sends messages of 20 kB.
publish() { request "$L" ORDERS - "$1"; }

is_ready() { prints '"ok"' monitor "$1" healthz; }
has_rejoined() { monitor "$1" raftz | jq -en 'input[]._meta_ | .leader and (.catching_up | not)'; }
write() { request 1 ORDERS x || request 2 ORDERS x; }
store() { stream "$1" low && wait_for request 1 "$1" x; }
has() { monitor "$1" 'jsz?streams=1' | jq -e --arg name "$2" 'any(.account_details[].stream_detail[]?; .name == $name and .state.messages > 0)'; }
leader() { monitor 1 jsz | jq -r '.meta_cluster.leader[1:]'; }

# copies_unheard MEMBER: succeeds if it is copying a stream, and a leader has had no Raft message from it for 10 s.
copies_unheard() {
  prints paused monitor "$1" 'raftz?acc=%24G' || return
  for n in 1 2 3; do monitor $n 'raftz?acc=%24G'; done |
    jq -en --arg name "m$1" 'any(inputs[][] | select(.state == "LEADER") | .peers[]; .name == $name and (.last_seen | test("^[0-9]{2}[.][0-9]+s")))'
}

# Succeeds if one of the first three servers leads the metadata group, and otherwise asks for an election.
lead_locally() { prints '^[1-3]$' leader || { user=system api META.LEADER.STEPDOWN; false; }; }

# lead_orders MEMBER: succeeds if it leads ORDERS, which must be the only group of its account, and otherwise asks for an election.
lead_orders() {
  wait_for write
  prints '"LEADER"' monitor "$1" 'raftz?acc=%24G' || { api STREAM.LEADER.STEPDOWN.ORDERS; false; }
}

# remove_peer: sends the request of NATS's peer-remove, for the peer that `why` has named. No package has the `nats` program.
remove_peer() { user=system api SERVER.REMOVE '{"peer_id":"'"$(grep -oPm 1 'remove the peer \K\w+' answer)"'"}'; }

# messages MEMBER: prints how many messages it holds.
messages() { monitor "$1" jsz | jq .messages; }

# On NATS 2.10, a restarted server occasionally stays behind the metadata leader for good.
blame_server() {
  local n
  prints 'v2\.10\.' nats-server -v || return 0
  for n in $(seq "$MEMBERS"); do
    if prints 'not current with the meta leader' monitor "$n" healthz; then echo "the premise does not hold: m$n is stuck"; fi
  done
}

all_joined() { all_ready && monitor "$(leader)" jsz | jq -e ".meta_cluster.replicas | length == $MEMBERS - 1"; }

# NATS 2.10 sometimes leaves a server out of a new metadata group. This function then stops and wipes all servers, and fails.
form_cluster() {
  local n
  for n in $(seq "$MEMBERS"); do start "$n"; done
  if (WAIT_SECONDS=30 wait_for all_joined); then return; fi
  for n in $(seq "$MEMBERS"); do crash "$n"; wipe "$n"; done
  false
}

deploy() {
  network
  case $DEPLOYMENT in
    production) certificate server ca; remember FLAGS "${FLAGS/nats/nats+tls} --tls-ca ca.crt" ;;
    five | supercluster) remember MEMBERS 5; remember FLAGS "$FLAGS,10.9.0.4,10.9.0.5" ;;
    balancer) balance; remember FLAGS '--endpoints nats://10.9.0.9' ;;
    forwarded) forward_all ;;
  esac
  wait_for form_cluster
  stream ORDERS low
  api CONSUMER.CREATE.ORDERS.billing '{"stream_name":"ORDERS","config":{"durable_name":"billing"}}'
  [ "$DEPLOYMENT" != five ] || user=other stream ORDERS high
  wait_for request 1 ORDERS x 50
}
