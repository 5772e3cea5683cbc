#!/usr/bin/env bash
# Fetches the published servers once, then runs their test in a network namespace that has no way out.
# PUBLISHED_ONLY=github,fetch selects servers by their names in servers.ts. PUBLISHED_FAILOVER=no runs them on a single node.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/../.."
export PATH="$PATH:/usr/sbin" PUBLISHED_DIR=${PUBLISHED_DIR:-$PWD/node_modules/.cache/quorate-published}
for program in bwrap cc chromium git ip micromamba nginx rclone; do
  command -v "$program" >/dev/null || { echo "$program is not in PATH; see docs/internals/testing.md" >&2; exit 1; }
done
mkdir -p "$PUBLISHED_DIR"
bash "$here/fetch.sh"
if [ -z "${PUBLISHED_ONLY:-}" ] && [ ! -d "$PUBLISHED_DIR/launchers/done" ]; then
  # The launchers get a Node.js of their own, and one test needs a newer Python behind the system's.
  micromamba create -y -q -p "$PUBLISHED_DIR/launchers/conda" -c conda-forge nodejs=24 python=3.13 uv
  for major in 10 11 12; do npm install --prefix "$PUBLISHED_DIR/launchers/npm$major" --silent "npm@$major"; done
  mkdir "$PUBLISHED_DIR/launchers/done"
fi
# The servers of examples/workflows. SQLite's needs the first major version of the Python SDK.
if [ -z "${PUBLISHED_ONLY:-}" ] && [ ! -d "$PUBLISHED_DIR/workflows/done" ]; then
  install() {
    "$PUBLISHED_DIR/conda/bin/python" -m venv "$PUBLISHED_DIR/workflows/$1"
    "$PUBLISHED_DIR/workflows/$1/bin/pip" install --quiet "${@:2}"
  }
  install main mcp-server-git==2026.10.19 mcp-server-fetch==2026.10.24 excel-mcp-server==2.2.2
  install markitdown markitdown-mcp==0.0.1a8
  install sqlite mcp-server-sqlite==2025.4.25 'mcp<2'
  mkdir "$PUBLISHED_DIR/workflows/done"
fi
if [ -z "${PUBLISHED_ONLY:-}" ] && [ ! -x "$PUBLISHED_DIR/gitea/bin/gitea" ]; then
  micromamba create -y -q -p "$PUBLISHED_DIR/gitea" -c conda-forge gitea=1.25.5
fi
if [ -z "${PUBLISHED_ONLY:-}" ] && [ ! -x "$PUBLISHED_DIR/django/bin/gunicorn" ]; then
  "$PUBLISHED_DIR/conda/bin/python" -m venv "$PUBLISHED_DIR/django"
  "$PUBLISHED_DIR/django/bin/pip" install --quiet django==5.2.20 djangorestframework==3.18.3 gunicorn==27.0.1
fi
[ -z "${PUBLISHED_ONLY:-}" ] || set -- servers.test "$@"
# The test gives its stand-ins their names in the hosts file. Debian's Chromium stands in for Chrome, which browser servers expect.
export PUBLISHED_HOSTS=$(mktemp)
trap 'rm -f "$PUBLISHED_HOSTS"' EXIT
echo '127.0.0.1 localhost' >"$PUBLISHED_HOSTS"
chmod 644 "$PUBLISHED_HOSTS"
export QUORATE_OWN_NETWORK=1
namespaces=(--net --mount)
[ "$(id -u)" = 0 ] || namespaces+=(--user --map-root-user)
unshare "${namespaces[@]}" sh -ec 'ip link set lo up; ip address add 10.77.0.1 dev lo
  mount --bind "$PUBLISHED_HOSTS" /etc/hosts
  if [ ! -e /opt/google/chrome ]; then
    mount -t tmpfs tmpfs /opt; mkdir -p /opt/google/chrome; ln -s "$(command -v chromium)" /opt/google/chrome/chrome
  fi
  exec npx vitest run --project published "$@"' sh "$@"
