#!/usr/bin/env bash
# Downloads and builds what the hosts need into the folder $1. A finished step is kept until its recipe changes.
#
#   tools/  Kubernetes, etcd and Helm       base/  the stand-in for node:26-trixie-slim, and what the Dockerfile installs
#   node/   Node.js 26                      host/  the root file system of a machine with systemd and Docker
#   wheels/ uv, and a published Python server
set -euo pipefail
dockerfile=$PWD/examples/deploy/docker/Dockerfile
runtime=$PWD/scripts/lib/archive/runtime.ts
mkdir -p "$1"
cd "$1"

# The address of mirror.ts, which exists only in the suite's own network.
mirror=http://10.96.0.1:8080
uv_version=$(sed -n 's/^ARG UV_VERSION=//p' "$dockerfile")

# Runs the function make_NAME, which fills the folder NAME. Further arguments are inputs of its recipe.
step() {
  local name=$1 recipe
  recipe=$({ declare -f "make_$name"; echo "$@"; } | sha256sum)
  [ "$(cat "$name.done" 2>/dev/null)" != "$recipe" ] || return 0
  echo "Preparing $name"
  rm -rf --one-file-system "$name" "$name.done"
  "make_$name" >"$name.log" 2>&1
  echo "$recipe" >"$name.done"
}
trap '[ $? = 0 ] || echo "The preparation has failed; see the newest log in $PWD" >&2' EXIT

make_tools() {
  micromamba create -y -q -p "$PWD/tools" -c conda-forge \
    kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm etcd
}

# The Node.js that runs the suite, with its npm and its libatomic, as an archive has them.
make_node() {
  node -e "require('$runtime').copyRuntime('$PWD/node')"
  rm node/lib/node_modules/npm/npmrc
}

# Debian 13 with Node.js, whose package managers use the mirror.
debian() {
  local root=$1
  shift
  unshare --mount mmdebstrap --variant=apt --dpkgopt=force-unsafe-io \
    --dpkgopt='path-exclude=/usr/share/'{doc,man,info,locale}'/*' "$@" \
    trixie "$root" 'deb http://deb.debian.org/debian trixie main'
  cp -a node/bin/{node,npm,npx} "$root/usr/local/bin/"
  cp -a node/lib/{node_modules,*.so*} "$root/usr/local/lib/"
  # Only Node.js may load the libraries that came with it.
  rm "$root/etc/ld.so.conf.d/libc.conf"
  echo 'node:x:1000:1000::/home/node:/bin/bash' >>"$root/etc/passwd"
  echo 'node:x:1000:' >>"$root/etc/group"
  install -d -o 1000 -g 1000 "$root/home/node"
  : >"$root/etc/resolv.conf"
  mkdir -p "$root/usr/local/etc" "$root/etc/uv"
  echo "deb [trusted=yes] $mirror/debs ./" >"$root/etc/apt/sources.list"
  printf '%s\n' "registry=$mirror/npm/" audit=false fund=false update-notifier=false >"$root/usr/local/etc/npmrc"
  printf '%s\n' '[global]' "index-url = $mirror/simple" "trusted-host = ${mirror#http://}" >"$root/etc/pip.conf"
  printf '%s\n' '[[index]]' "url = \"$mirror/simple\"" 'default = true' >"$root/etc/uv/uv.toml"
}

make_base() {
  local packages='bubblewrap ca-certificates git iproute2 python3 python3-pip tini'
  mkdir -p base/debs
  debian base/root \
    --customize-hook="APT_CONFIG=\$MMDEBSTRAP_APT_CONFIG apt-get install -y --download-only $packages" \
    --customize-hook='cp "$1"/var/cache/apt/archives/*.deb base/debs/'
  (cd base/debs && dpkg-scanpackages . >Packages)
  tar -C base/root -cf base/image.tar .
  rm -rf --one-file-system base/root
}

make_host() {
  debian host --include=systemd,systemd-sysv,dbus,procps,iproute2,iptables,curl,ca-certificates,sudo \
    --include=docker.io,docker-cli,docker-compose,docker-buildx
  # These would change settings of the kernel, which the hosts share with the machine.
  systemctl --root=host mask systemd-sysctl systemd-binfmt systemd-modules-load
  systemctl --root=host disable docker.service docker.socket containerd.service
}

make_wheels() {
  python3 -m pip download --dest wheels --only-binary :all: --python-version 3.13 \
    --platform={manylinux2014,manylinux_2_28}"_$(uname -m)" "uv==$uv_version" mcp-server-time flit_core
}

step node "$(node --version)"
step base "$(declare -f debian; cat node.done)"
step host "$(declare -f debian; cat node.done)"
step wheels "$uv_version"
step tools
