#!/usr/bin/env bash
# Follows the deploy guide on hosts with real systemd and Docker, and checks the chart against a real API server.
# Only the preparation uses the network. The tests run in namespaces of their own, which have no route out, and whose
# processes and mounts end with this script.
set -euo pipefail
export PATH=$PATH:/usr/sbin

cannot() { echo "The deployments cannot run on this machine: $1; see docs/internals/testing.md" >&2; exit 1; }
[ "$(uname)" = Linux ] && [ "$(id -u)" = 0 ] || cannot 'they need Linux and root'
for program in mmdebstrap systemd-nspawn dpkg-scanpackages micromamba python3 git ip nsenter openssl; do
  command -v "$program" >/dev/null || cannot "$program is not in PATH"
done
namespaces=(--net --mount --pid --fork --mount-proc --kill-child)
unshare "${namespaces[@]}" true || cannot 'it does not allow new namespaces'
cgroups=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || cannot 'cgroup2 is not mounted'

export HOSTS_CACHE=${HOSTS_CACHE:-$HOME/.cache/quorate-hosts}
bash test/hosts/prepare.sh "$HOSTS_CACHE"

HOSTS_WORK=$(mktemp -d "$HOSTS_CACHE/run.XXXXXX")
HOSTS_CGROUP=$cgroups$(sed -n 's/^0:://p' /proc/self/cgroup)/quorate-hosts-$$
export HOSTS_WORK HOSTS_CGROUP
trap 'rm -rf --one-file-system "$HOSTS_WORK"; find "$HOSTS_CGROUP" -depth -type d -exec rmdir {} +' EXIT
mkdir "$HOSTS_CGROUP" || cannot 'it does not allow a new cgroup'
node test/hosts/pack.ts

export QUORATE_OWN_NETWORK=1 KUBECONFIG=/dev/null
unshare "${namespaces[@]}" bash -ec '
  mount -t tmpfs none /run
  ip link set lo up
  ip link add name hosts address 02:00:00:00:00:01 up type bridge
  ip address add 10.96.0.1/8 dev hosts
  # The shell stays as process 1, to reap orphans.
  npx vitest run --project hosts --reporter=verbose "$@" || exit' bash "$@"
