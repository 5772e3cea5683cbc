#!/usr/bin/env bash
# Runs a command on Linux as if on a Mac, for example "scripts/as-macos.sh npm test". lib/fake-macos.cjs changes what Node.js sees.
# The command also gets an ordinary user, no bubblewrap, and a long temporary path through a symbolic link.
set -euo pipefail
[ $# -gt 0 ] || { echo "Usage: $0 COMMAND..." >&2; exit 2; }
[ "$(uname)" = Linux ] || exec "$@"

root=$(mktemp -d)
trap 'chmod -R u+rwx "$root"; rm -rf "$root"' EXIT
folder=folders/zz/0123456789abcdefghij/T
mkdir -p "$root/bin" "$root/private/$folder"
ln -s private "$root/var"
printf '#!/bin/sh\nexit 127\n' >"$root/bin/bwrap"
chmod +x "$root/bin/bwrap"
cp "$(dirname "$0")/lib/fake-macos.cjs" "$root/"

user=()
[ "$(id -u)" != 0 ] || user=(unshare --user --map-user=501 --map-group=20)
PATH="$root/bin:$PATH" TMPDIR="$root/var/$folder/" NODE_OPTIONS="--require=$root/fake-macos.cjs ${NODE_OPTIONS:-}" "${user[@]}" "$@"
