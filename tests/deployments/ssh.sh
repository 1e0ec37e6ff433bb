# shellcheck shell=bash
# Prepares private namespaces for a real sshd, and installs the program $1 and raft-fault there. It needs root.
mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs -o mode=755 tmpfs /usr/local/sbin
cp "$1" /usr/local/sbin/raft-tui
cp examples/raft-fault /usr/local/sbin
cd /run || exit
mkdir sshd etc-changes etc-work
mount -t overlay -o lowerdir=/etc,upperdir=etc-changes,workdir=etc-work overlay /etc

# start_sshd HOST…
start_sshd() {
  local n
  ssh-keygen -q -t ed25519 -N '' -f host-key
  ssh-keygen -q -t ed25519 -N '' -f user-key
  chmod 644 user-key.pub
  useradd --no-log-init --home-dir / --password '*' tester
  echo 'tester ALL=NOPASSWD: ALL' >/etc/sudoers.d/tester
  echo "10.9.0.* $(cat host-key.pub)" >known-hosts
  printf '%s\n' 'User tester' 'IdentityFile /run/user-key' 'UserKnownHostsFile /run/known-hosts' 'BatchMode yes' >/etc/ssh/ssh_config
  mount -t tmpfs tmpfs /var/log
  for n; do
    spawn "sshd$n" "$n" /usr/sbin/sshd -De -f /dev/null -h /run/host-key -o AuthorizedKeysFile=/run/user-key.pub \
      -o PasswordAuthentication=no -o "ListenAddress=10.9.0.$n"
    wait_for ssh "10.9.0.$n" true
  done
}
