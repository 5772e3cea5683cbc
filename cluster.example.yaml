# A small cluster with three demo servers. docs/reference/configuration.md lists every key with its default.
#
#   quorate dev                         runs this file as three local nodes, as "npm start" does
#   quorate dev --join                  adds one more node to them
#   quorate dev --config cluster.yaml   runs your own copy; after an edit, run "quorate config reload --all"
#   quorate init                        writes the files of a real cluster, with TLS and authentication
#
# ${NAME} and ${NAME:-default} are replaced by environment variables. Relative paths start at the working directory.

cluster:
  name: quorate
  # Authenticates the nodes to each other. "dev" generates its own, and "start" refuses this public value. For a real
  # node, write the output of "openssl rand -hex 32" to a private file, and name that in secretFile instead.
  secret: example-secret-that-everyone-knows-and-start-refuses
  # The peer addresses of the first nodes, and their number. "dev" sets both.
  # join: [10.0.0.1:6271, 10.0.0.2:6271, 10.0.0.3:6271]
  # bootstrapExpect: 3

node:
  # "dev" gives each node a folder in its --data-dir instead.
  dataDir: ./data
  # With true, saving this file reloads it.
  watchConfig: false

# "dev" adds 10 to these ports for each further node.
listen:
  # MCP clients, the HTTP API and the dashboard. Any but a loopback address needs the sections auth and tls.
  http: 127.0.0.1:6270
  # Only other nodes use these two.
  peer: 127.0.0.1:6271
  raft: 127.0.0.1:6272

mcp:
  # Tools that inspect and manage the cluster, as the server "quorate": off (the default), read or all.
  builtinTools: all

# What "quorate server add" may register. The servers in this file are not restricted.
registry:
  # false, sandboxed or true. With true, anyone who may add a server controls this machine.
  # Without --config, "dev" chooses sandboxed if this machine has a sandbox.
  allowCommands: false

# The format is that of Claude Desktop, Cursor, VS Code and other clients. With authentication, a command serves only
# admins until its entry says whether it has a sandbox, and whose data it keeps: with isolation, volume or an exclusive
# placement. These demos have no sandbox, so that they also run on macOS. See docs/servers/add.md.
mcpServers:
  # Without a placement, every node runs a replica. This server keeps no state, so any replica can take any call.
  dice:
    command: node
    args: [dist/demo/dice.js]
    sandbox: false
    isolation: shared
    affinity: none
    # A call that loses its node is repeated on another.
    tools: { roll: { readOnly: true } }

  # A stdio server for the files of one directory. Its tools are named files__TOOL.
  files:
    type: stdio
    command: node
    args: [dist/demo/files.js, ./data/sandbox]
    sandbox: false
    # All users share one process, and see the same files.
    isolation: shared
    placement:
      where: { node: n1 }

  # SQL over an embedded database with example data.
  sql:
    command: node
    args: [dist/demo/sql.js, '${QUORATE_VOLUME}/shop.db']
    sandbox: false
    # A replicated directory, which keeps the rows when their node is lost. See docs/servers/volumes.md.
    volume: true
    # Another node can take over after this time.
    placement: { leaseMs: 3000 }

  # An HTTP server. Give it your own URL, and remove "disabled".
  remote:
    type: http
    url: https://mcp.example.org/mcp
    # headers: { Authorization: 'Bearer ${REMOTE_TOKEN}' }
    disabled: true

# Any key turns authentication on for the whole cluster, permanently. See docs/security/roles.md.
# auth:
#   apiKeys:
#     - { name: admin, key: '${ADMIN_KEY}', roles: [admin] }

# A selection of tools, served at /mcp/group/reading. See docs/clients/connect.md#give-an-agent-fewer-tools.
# groups:
#   reading:
#     include: [files__list, files__read]

log:
  # debug, info, warn or error. The log is JSON lines on stderr.
  level: info
