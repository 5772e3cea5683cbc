#!/usr/bin/env bash
# Runs the deployment tests in a network namespace of their own, so that they cannot reach or change the machine's network.
set -euo pipefail
export PATH=$PATH:/usr/sbin
for program in bwrap helm ip nft nginx nsenter promtool traefik; do
  command -v "$program" >/dev/null || { echo "$program is not in PATH; see docs/internals/testing.md" >&2; exit 1; }
done
# The releases are built before the network goes.
node -e "import('./scripts/lib/released-build.ts').then((each) => each.releasedBuild().then(() => each.releasedBuild(each.thirdRelease)))"
namespaces=(--net)
[ "$(id -u)" = 0 ] || namespaces+=(--user --map-root-user)
export QUORATE_OWN_NETWORK=1 KUBECONFIG=/dev/null
exec unshare "${namespaces[@]}" sh -c 'ip link set lo up && exec npx vitest run --project deploy "$@"' sh "$@"
