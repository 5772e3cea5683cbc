#!/usr/bin/env bash
# Installs Debian's Wine, and conda-forge's Node.js for Windows into the folder $1, unless they are there.
set -euo pipefail
if ! command -v wine >/dev/null; then
  sudo=(env DEBIAN_FRONTEND=noninteractive)
  [ "$(id -u)" = 0 ] || sudo=(sudo "${sudo[@]}")
  "${sudo[@]}" apt-get update
  "${sudo[@]}" apt-get install -y --no-install-recommends wine wine64
fi
if [ ! -f "$1/node.exe" ]; then
  command -v micromamba >/dev/null || { echo 'micromamba is not in PATH; see docs/internals/testing.md' >&2; exit 1; }
  micromamba create -y -q -p "$1" --platform win-64 -c conda-forge nodejs=22
fi
