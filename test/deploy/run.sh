#!/usr/bin/env bash
# Runs the deployment tests in a network namespace of their own, so that they cannot reach or change the machine's network.
set -euo pipefail
programs=(helm promtool ip)
[ "${QUORATE_SOAK:-}" != 1 ] || programs+=(traefik nginx bwrap nsenter nft)
for program in "${programs[@]}"; do
  command -v "$program" >/dev/null || { echo "$program is not in PATH; see docs/internals/testing.md" >&2; exit 1; }
done
# The releases are built before the network goes.
[ "${QUORATE_SOAK:-}" != 1 ] || node -e "import('./scripts/lib/released-build.ts').then((each) => each.releasedBuild().then(() => each.releasedBuild(each.thirdRelease)))"
namespaces=(--net)
[ "$(id -u)" = 0 ] || namespaces+=(--user --map-root-user)
export QUORATE_OWN_NETWORK=1 KUBECONFIG=/dev/null
exec unshare "${namespaces[@]}" sh -c 'ip link set lo up && exec npx vitest run --config test/deploy/vitest.config.ts "$@"' sh "$@"
