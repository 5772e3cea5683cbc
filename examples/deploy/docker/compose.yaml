# Three nodes with TLS and authentication. Prepare this directory as docs/reference/operate/compose.md describes.
name: quorate

x-node: &node
  image: quorate:local
  pull_policy: never
  # The files that `quorate init` writes are readable only by their owner. Root cannot make a sandbox here.
  user: '${HOST_USER:?set HOST_USER to the UID:GID that owns quorate-cluster}'
  # The paths in cluster.yaml start here.
  working_dir: /etc/quorate/node
  command: [start, --config, /etc/quorate/node/cluster.yaml, --data-dir, /var/lib/quorate/data]
  restart: unless-stopped
  stop_grace_period: 45s
  cap_drop: [ALL]
  security_opt:
    - no-new-privileges:true
    # Sandboxed servers need these three: Docker's defaults forbid user namespaces, mounts and a new /proc. They grant no
    # capability. Remove them if the cluster runs no commands.
    - seccomp=unconfined
    - apparmor=unconfined
    - systempaths=unconfined
  healthcheck:
    test:
      - CMD
      - node
      - -e
      - "https.get('https://127.0.0.1:6270/readyz', { ca: fs.readFileSync('/etc/quorate/ca.pem') }, (response) => process.exit(response.statusCode === 200 ? 0 : 1))"
    interval: 10s
    timeout: 5s
    start_period: 60s

# PUBLIC_HOST is the name under which clients reach this machine, and BIND_ADDRESS is where it accepts them. Invitations
# name the advertised addresses. Without PUBLIC_HOST, the variable below lacks its prefix, and cluster.yaml decides.
services:
  n1:
    <<: *node
    ports: ['${BIND_ADDRESS:-127.0.0.1}:6270:6270']
    environment:
      - HOME=/tmp
      - ${PUBLIC_HOST:+QUORATE_}ADVERTISE_HTTP=${PUBLIC_HOST:-}:6270
    volumes:
      - n1:/var/lib/quorate
      - ./quorate-cluster/n1:/etc/quorate/node:ro
      - ./quorate-cluster/ca.pem:/etc/quorate/ca.pem:ro
  n2:
    <<: *node
    ports: ['${BIND_ADDRESS:-127.0.0.1}:6280:6270']
    environment:
      - HOME=/tmp
      - ${PUBLIC_HOST:+QUORATE_}ADVERTISE_HTTP=${PUBLIC_HOST:-}:6280
    volumes:
      - n2:/var/lib/quorate
      - ./quorate-cluster/n2:/etc/quorate/node:ro
      - ./quorate-cluster/ca.pem:/etc/quorate/ca.pem:ro
  n3:
    <<: *node
    ports: ['${BIND_ADDRESS:-127.0.0.1}:6290:6270']
    environment:
      - HOME=/tmp
      - ${PUBLIC_HOST:+QUORATE_}ADVERTISE_HTTP=${PUBLIC_HOST:-}:6290
    volumes:
      - n3:/var/lib/quorate
      - ./quorate-cluster/n3:/etc/quorate/node:ro
      - ./quorate-cluster/ca.pem:/etc/quorate/ca.pem:ro

# Docker Desktop shares a bind mount with a virtual machine, which is not safe for a data directory.
volumes:
  n1:
  n2:
  n3:
