#!/usr/bin/env bash
# "check-package.sh TARBALL VERSION" checks a packed archive as a user gets it: installed in an empty project, with its
# dependencies from the registry.
set -euo pipefail
[ $# = 2 ] || { echo 'Usage: check-package.sh TARBALL VERSION' >&2; exit 2; }
tarball=$(realpath "$1")
version=$2
cd "$(dirname "$0")/.."
npx publint run --strict "$tarball"
npx attw --profile esm-only "$tarball"

app=$(mktemp -d)
trap 'rm -rf "$app"' EXIT
echo '{ "private": true }' >"$app/package.json"
npm install --prefix "$app" --engine-strict --no-audit --no-fund "$tarball"
installed=$app/node_modules/quorate

mismatch() { echo "$1 does not name version $version" >&2; exit 1; }
[ "$("$app/node_modules/.bin/quorate" --version)" = "$version" ] || mismatch '"quorate --version"'
[ "$(grep -m1 '^## ' "$installed/CHANGELOG.md")" = "## $version" ] || mismatch "The changelog's first section"
grep -qxF "version: $version" "$installed/examples/deploy/helm/quorate/Chart.yaml" || mismatch 'The Helm chart'

(cd "$app" && node --input-type=module -e "import 'quorate'; import 'quorate/fastmcp'")
CLI=$installed/dist/cli/main.js node --input-type=module -e "
  import { deepEqual } from 'node:assert'
  import { startLocalCluster } from './scripts/lib/local-cluster.ts'
  import { api } from './scripts/lib/workflow-api.ts'
  const cluster = await startLocalCluster({ nodes: 3, cli: process.env.CLI })
  await api(cluster.node('n1'), 'PUT /v1/kv/check', 42)
  deepEqual((await api(cluster.node('n3'), 'GET /v1/kv/check')).value, 42)
  await cluster.stop()"
echo "The package of $version installs, and three of its nodes replicate a write."
