#!/usr/bin/env bash
# Runs a command under a major version of Node.js: "with-node.sh 24 npm test". Unless that version is already in PATH,
# micromamba installs it from conda-forge into ~/.cache/quorate-nodejs, or into NODEJS_CACHE.
set -euo pipefail
[[ $# -ge 2 && $1 =~ ^[0-9]+$ ]] || { echo 'usage: with-node.sh MAJOR COMMAND...' >&2; exit 2; }
major=$1
shift

if [[ $(node --version) != "v$major."* ]]; then
  prefix=${NODEJS_CACHE:-$HOME/.cache/quorate-nodejs}/$major
  if [ ! -x "$prefix/bin/node" ]; then
    command -v micromamba >/dev/null || { echo "Put Node.js $major first in PATH, or install micromamba." >&2; exit 1; }
    micromamba create -y -q -p "$prefix" -c conda-forge "nodejs=$major" >&2
  fi
  PATH=$prefix/bin:$PATH
fi
echo "Node.js $(node --version)" >&2
exec "$@"
