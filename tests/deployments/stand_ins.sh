# shellcheck shell=bash
# Stands in for systemctl, docker and kubectl, as far as the manual's blocks use them. Anything else is an error.
#
# TOP is the test's directory. The nodes that should run have a file in TOP/wanted, and TOP/kube holds the objects of
# Kubernetes. The test starts and stops the nodes, unless DRY is set.

reconcile() {
  [ -z "${DRY:-}" ] || return 0
  touch "$TOP/request"
  while [ -e "$TOP/request" ]; do sleep 0.05; done
}

want() {
  local host
  for host; do touch "$TOP/wanted/$host"; done
  reconcile
}

unwant() {
  local host
  for host; do rm -f "$TOP/wanted/$host"; done
  reconcile
}

# Fails from call number FAIL_FROM on, as if the block had been interrupted there.
count_call() {
  echo >>"$TOP/calls"
  [ "$(wc -l <"$TOP/calls")" -lt "${FAIL_FROM:-1000000}" ]
}

unknown() {
  echo "the stand-in does not know: $*" >&2
  return 64
}

for program in raft-tui sed date chown mv cp; do
  eval "$program() { count_call && command $program \"\$@\"; }"
done

systemctl() {
  count_call || return
  case $* in
    'stop raft-tui') unwant "${HOME: -1}" ;;
    'start raft-tui') want "${HOME: -1}" ;;
    *) unknown systemctl "$@" ;;
  esac
}

docker() {
  count_call || return
  case $* in
    'compose down') unwant 1 2 3 ;;
    'compose up -d') want 1 2 3 ;;
    'compose up -d raft'?) want "${4#raft}" ;;
    'compose rm --stop --force raft'?) unwant "${5#raft}" ;;
    *) unknown docker "$@" ;;
  esac
}

# Prints the number of the host on which a pod runs, or on which a claim lies.
host_of() { echo $((${1##*-} + 1)); }

# The one-off pod needs the StatefulSet's image, and a volume that no node uses.
create_pod() {
  local pod claim
  pod=$(cat)
  claim=$(grep -o 'claimName: data-raft-[0-9]' <<<"$pod") && grep -q 'image: registry/raft-tui:1$' <<<"$pod" &&
    [ ! -e "$TOP/kube/pod" ] && [ ! -e "$TOP/wanted/$(host_of "$claim")" ] && host_of "$claim" >"$TOP/kube/pod"
}

# Takes what the stand-in's `create --dry-run` prints: the object's name, and a line for each key.
apply_object() {
  local name
  read -r name && cat >"$TOP/kube/$name"
}

# Prints the value of a key in a config map, if both exist.
value_of() { [ ! -e "$TOP/kube/$1" ] || command sed -n "s/^$2=//p" "$TOP/kube/$1"; }

# Prints the StatefulSet's variables: the manifest's, unless `set env` has replaced them.
list_variables() {
  local manifest=$TOP/deploy/kubernetes.yaml
  grep configMapKeyRef "$manifest"
  if [ -e "$TOP/kube/env" ]; then
    cat "$TOP/kube/env"
  else
    tr -d '"' <"$manifest" | command sed -n 's/.*{ name: \(RAFT_[A-Z_]*\), value: \(.*\) }$/\1=\2/p'
  fi
}

kubectl() {
  count_call || return
  local kube=$TOP/kube word
  # A pod on a dead node never ends, and neither does its claim. So each such deletion needs a time limit.
  case $* in
    'delete pod raft-1 --force') rm "$TOP/dead"; return ;;
    'delete p'*' --timeout 2m') set -- "${@:1:$#-2}" ;;
    'delete p'*) unknown kubectl "$@"; return ;;
  esac
  [ ! -e "$TOP/dead" ] || [ "$*" != 'delete pod -l app=raft' ] || { echo 'error: timed out waiting for pods/raft-1' >&2; return 1; }
  case $* in
    'scale statefulset raft --replicas 0') unwant 1 2 3 ;;
    'scale statefulset raft --replicas 2') unwant 3 ;;
    'scale statefulset raft --replicas 3') want 1 2 3 ;;
    'get statefulset raft -o jsonpath={.spec.template.spec.containers[0].image}') echo registry/raft-tui:1 ;;
    'get configmap raft-data --ignore-not-found -o jsonpath={.data.dir} {.data.earlier}')
      [ ! -e "$kube/raft-data" ] || cut -d= -f2 "$kube/raft-data" | paste -sd' '
      ;;
    'get configmap '*' --ignore-not-found -o jsonpath={.data.'*'}') word=${6##*.} && value_of "$3" "${word%\}}" ;;
    'set env statefulset/raft --list') list_variables ;;
    'set env statefulset/raft RAFT_'*) printf '%s\n' "${@:4}" >"$kube/env" ;;
    'create -f -') create_pod ;;
    'create configmap '*' --dry-run=client -o yaml') printf '%s\n' "${@:3}" | grep -v -e ^-- -e ^-o$ -e ^yaml$ ;;
    'create secret generic raft --from-file secret --dry-run=client -o yaml') echo secret && ls secret ;;
    'apply -f -') apply_object ;;
    'wait --for='*) ;;
    'delete pod -l app=raft') [ -z "$(ls "$TOP/wanted")" ] ;;
    'delete pod raft-maintenance') rm "$kube/pod" ;;
    'delete pod raft-maintenance --ignore-not-found') rm -f "$kube/pod" ;;
    'delete pod raft-'[0-2]*) for word in "${@:3}"; do unwant "$(host_of "$word")" && want "$(host_of "$word")"; done ;;
    'delete configmap '*' --ignore-not-found') for word in "${@:3}"; do rm -f "$kube/$word"; done ;;
    'delete pvc data-raft-'?) [ ! -e "$TOP/wanted/$(host_of "$3")" ] && rm -r "$TOP/raft$(host_of "$3")"/volume/* ;;
    'exec -i raft-maintenance -- raft-tui '*) (cd "$TOP/raft$(cat "$kube/pod")" && command "${@:5}") ;;
    'exec raft-maintenance -- raft-tui '*) (cd "$TOP/raft$(cat "$kube/pod")" && command "${@:4}" </dev/null) ;;
    'exec raft-'?' -- raft-tui '*) command "${@:4}" --endpoints "$2.raft:7101" --token-file pki/tokens --tls-ca pki/ca.pem </dev/null ;;
    *) unknown kubectl "$@" ;;
  esac
}
