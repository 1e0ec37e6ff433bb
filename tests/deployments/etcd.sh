# shellcheck shell=bash
# Deployments of etcd. kubeadm and k3s are etcd with the flags, ports and paths that those installers use.
export API_PORT=2379 PEER_PORT=2380
case $DEPLOYMENT in production | kubeadm | k3s) scheme=https ;; *) scheme=http ;; esac
founders=m1=$scheme://10.9.0.1:2380,m2=$scheme://10.9.0.2:2380,m3=$scheme://10.9.0.3:2380

# start MEMBER [FLAG…]
start() {
  local n=$1 url=$scheme://10.9.0.$1 options
  read -ra options <<<"${EXTRA:-}"
  [ -z "${WAL_DIRECTORIES:-}" ] || options+=(--wal-dir "w$n")
  case $DEPLOYMENT in
    balancer) options+=(--advertise-client-urls "$url:2379,http://10.9.0.9:2379") ;;
    kubeadm) options+=(--listen-metrics-urls http://127.0.0.1:2381 --snapshot-count 10000) ;;
    k3s) options+=(--listen-metrics-urls http://127.0.0.1:2381 --listen-client-http-urls https://127.0.0.1:2382)
      local -x ETCD_HEARTBEAT_INTERVAL=500 ETCD_ELECTION_TIMEOUT=5000 ;;
  esac
  [ $scheme = http ] || options+=(--client-cert-auth --trusted-ca-file ca.crt --cert-file "server$n.crt" --key-file "server$n.key"
    --peer-client-cert-auth --peer-trusted-ca-file "$PEER_CA.crt" --peer-cert-file "peer$n.crt" --peer-key-file "peer$n.key")
  spawn "$n" "$n" etcd --name "m$n" --data-dir "d$n" --initial-cluster "$founders" --listen-peer-urls "$url:2380" \
    --initial-advertise-peer-urls "$url:2380" --listen-client-urls "$url:2379,$scheme://127.0.0.1:2379" \
    --advertise-client-urls "$url:2379" "${options[@]}" "${@:2}"
}

# ctl MEMBER ARGUMENT…
ctl() {
  local options=()
  [ $scheme = http ] || options=(--cacert ca.crt --cert root.crt --key root.key)
  on 9 etcdctl --endpoints "$scheme://10.9.0.$1:2379" "${options[@]}" "${@:2}"
}

is_ready() { ctl "$1" get key; }
write() { ctl 1 put key value || ctl 2 put key value; }
store() { ctl 1 put "$1" stored; }
has() { prints stored ctl "$1" get "$2"; }
leader() { local n; for n in 1 2 3; do ctl $n endpoint status | awk -F', ' -v n=$n '$5 == "true" { print n }'; done; }
member_id() { ctl "$L" member list | grep "10.9.0.$1:2380" | cut -d, -f1; }
has_no_leader() { prints '^etcd_server_has_leader 0' on "$1" curl -sm 2 "${2:-10.9.0.$1:2379}/metrics"; }

# put KEY KILOBYTES
put() { head -c "$2k" /dev/zero | tr '\0' x | ctl "$L" put "$1"; }
fill_quota() { while put key 900; do :; done; wait_for prints NOSPACE ctl "$L" alarm list; }

peer_url() { echo "$scheme://10.9.0.$1:2380"; }

# restore MEMBER FILE [CLUSTER [FLAG…]]
restore() {
  wipe "$1"
  etcdutl snapshot restore "$2" --name "m$1" --data-dir "d$1/new" --initial-cluster "${3:-$founders}" \
    --initial-advertise-peer-urls "$scheme://10.9.0.$1:2380" "${@:4}"
  mv "d$1/new/member" "d$1"
}

# restore_as_in_guide MEMBER FILE: runs the command of the section to which `why` points.
restore_as_in_guide() {
  local command
  command=$(sed -n 's/^\$ \(etcdutl snapshot restore .*\)/\1/p' "$TABLES/../../docs/guide/etcd.md")
  eval "$(sed "s#FILE#$2#; s#DIR#d$1#; s#NAME#m$1#; s#PEER_URL#$(peer_url "$1")#; s#MEMBERS#$founders#; s#TOKEN#second#" <<<"${command:?}")"
}

# Restores the cluster, but $F from an older backup than the others.
diverge() {
  ctl "$L" snapshot save old.db
  write; write; write
  ctl "$L" snapshot save new.db
  crash 1 2 3
  restore "$L" new.db; restore "$G" new.db; restore "$F" old.db
  start "$L"; rejoin "$G"; rejoin "$F"
}

# add MEMBER: follows the answer of `why` to add a member that was removed.
add() {
  local reply=wait-$BASHPID.out
  ask_for 'member add'
  wipe "$1"
  wait_for printed 'member add' "NAME=m$1" "PEER_URL=$(peer_url "$1")"
  eval "$(sed -n 's/^ETCD_/local PRINTED_/p' "$reply")"
  start "$1" --initial-cluster "$PRINTED_INITIAL_CLUSTER" --initial-cluster-state "$PRINTED_INITIAL_CLUSTER_STATE"
}

# replace MEMBER: follows the answers of `why` to replace a member that has stopped.
replace() {
  ask_for 'member remove'
  wait_for printed 'member remove'
  add "$1"
}

# start_learner MEMBER: starts a member that was added as a learner, and follows `why` to promote it.
start_learner() {
  wipe "$1"
  start "$1" --initial-cluster-state existing
  ask_for 'member promote'
  wait_for printed 'member promote'
}

# install_files DIRECTORY CA CLIENT DATA
install_files() {
  mkdir etc
  cp -a /etc/{alternatives,ld.so.cache,passwd,ssl,protocols} etc 2>/dev/null || true
  mount --bind etc /etc
  mount -t tmpfs tmpfs /var/lib
  mkdir -p "$1" "$(dirname "$4")"
  cp ca.crt "$1/$2.crt"; cp client.crt "$1/$3.crt"; cp client.key "$1/$3.key"
  ln -s "$PWD/d1" "$4"
  remember FLAGS "--preset $DEPLOYMENT"
}

deploy() {
  local name
  case $DEPLOYMENT in kubeadm | k3s) network 1 ;; *) network ;; esac
  if [ $scheme = https ]; then
    if [ "$DEPLOYMENT" = kubeadm ]; then remember PEER_CA ca; else remember PEER_CA peer-ca; fi
    for name in root client server{1,2,3}; do certificate "$name" ca; done
    for name in peer{1,2,3}; do certificate "$name" "$PEER_CA"; done
  fi
  start 1; start 2; start 3
  wait_for all_ready
  case $DEPLOYMENT in
    production)
      echo secret >password
      ctl 1 user add root:secret; ctl 1 user grant-role root root; ctl 1 auth enable
      remember FLAGS "${FLAGS/etcd/etcd+tls} --tls-ca ca.crt --tls-cert client.crt --tls-key client.key --user root --password-file password" ;;
    kubeadm) install_files /etc/kubernetes/pki/etcd ca healthcheck-client /var/lib/etcd ;;
    k3s) install_files /var/lib/rancher/k3s/server/tls/etcd server-ca client /var/lib/rancher/k3s/server/db/etcd ;;
    balancer) balance; remember FLAGS '--endpoints etcd://10.9.0.9' ;;
    balancer-only) balance; hide_members; remember FLAGS '--endpoints etcd://10.9.0.9' ;;
    forwarded) forward_all ;;
  esac
}
