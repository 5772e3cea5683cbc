/** Examples for `--help`, in the order of the commands. A command can also declare its own with `withExamples`. */
export const programExamples = [
  'dev # Run a local cluster',
  'dev --join # Add a node to it, from another terminal',
  'server add memory --volume -- npx -y @modelcontextprotocol/server-memory # Add a published server',
  'tool call memory__read_graph',
  'server add --help # Show the options and examples of a command',
]

export const commandExamples = `
init # Three nodes on this machine
init prod --hosts n1.example.org,n2.example.org,n3.example.org
start --config n1/cluster.yaml
start --service # As root, after an upgrade of the package
start --join n1.example.org:6271 --token-file join.token # Join a running cluster
dev
dev --join # Add a node to the running cluster
dev --config .cursor/mcp.json # Serve the servers in a client's file
stdio --url http://127.0.0.1:6270,http://127.0.0.1:6280
stdio --path /mcp/files # Only one server, with its own tool names
version
server list
server list --health unhealthy
server show memory
server search postgres
server add docs https://mcp.example.org/mcp # A hosted server
server add memory --volume -e 'MEMORY_FILE_PATH=\${QUORATE_VOLUME}/memory.jsonl' -- npx -y @modelcontextprotocol/server-memory # A command whose data follows it between nodes
server add notes --sandbox -- npx -y @modelcontextprotocol/server-memory # Each user's files follow that user
server add search --stateless -- npx -y search-server # A command that remembers nothing, so users share one process
server add greeter --upload ./greeter -- node main.mjs # Your own code, sent to every node
server add desk --upload . --listen 8000 -- uv run server.py # Your own code, if it speaks HTTP
server add db --catalog io.github.example/postgres # A server that "server search" lists
server add notes --file .mcp.json # The entry "notes" in a client's file
server update memory --set timeoutMs=5000
server update greeter --upload ./greeter # A new version of that code
server update greeter --upload ./greeter --watch # Deploy each change that you save
server update docs --replicas 2 --dry-run
server enable memory
server disable memory
server restart memory --rolling
server history memory
server allow github api.github.com # Let its sandbox reach a host that it was refused
server allow files --write /srv/shared
server rollback memory # Return to the last healthy version
server rollback memory 3
server remove memory
server restore memory
server logs memory --follow
server headroom
server login tracker
server login tracker --no-browser --paste # On a machine without a browser
server logout tracker
server credentials tracker
server diff tracker
server approve tracker --all
server unpin tracker
server free-names tracker
server volume list
server volume list --user '*' # The volume of each user
server volume export memory memory.tar
server volume export notes ada.tar --user ada
server volume import memory memory.tar
server volume delete memory
server volume delete notes --user ada
node list
node list --watch
node show n2
node metrics n2 --match memory
node drain n2
node drain n2 --cancel # Send work to the node again
node leave n4
node replace n3
node remove n4
session list
session close SESSION_ID
session unmount SESSION_ID files
session mount SESSION_ID files
upgrade status
upgrade finalize
secret status
secret rotate new-secret
token create --expires 30m --out join.token
token list
token revoke TOKEN_ID
key create ada --role operator --expires 30d
key list
key update ada --role viewer
key rotate # Your own
key rotate ci --overlap 1h
key revoke ada
key print
person list
person show ada
person remove ada@example.org
person readmit jwt:7f3c9a1e
person transfer key:ada jwt:7f3c9a1e
grant list --principal key:ada
grant revoke 5f1c0a7e9b3d4c2a8e6f7b10
whoami
audit list --principal ada --since 1h
audit list --outcome denied
audit verify
raft status
raft transfer n2
raft add-learner n4 --address n4.example.org:6272 --promote
raft promote n4
raft remove n4
raft recover --config cluster.yaml # Inspect a stopped node; changes nothing
tool list
tool search read a file
tool show sql__query
tool call sql__query --args '{"sql": "SELECT name FROM products"}'
resource list
resource read file:///notes.md --server files
resource gather --domain sales
resource resolve customer
prompt list
prompt get docs__summarize --args '{"topic": "pricing"}'
query 'Which products sold best last month?'
query --check
workflow apply report.yaml
workflow list
workflow show report
workflow delete report
workflow pause report
workflow resume report
workflow plan report.yaml --mermaid
workflow draft --goal ml__deploy > deploy.yaml
workflow run deploy.yaml --once # Run the file without storing it
workflow run report --input year=2026
workflow run report.yaml --detach # Apply the file, start a run and print its id
workflow lint report.yaml
workflow validate report.yaml --strict
workflow test report.test.yaml
workflow test --record RUN_ID report.yaml > report.test.yaml
workflow history report
workflow rollback report 3
workflow memory news --forget --step post --key 4711
workflow schema
run list --workflow report --status failed
run show RUN_ID
run download RUN_ID export rows.csv --output rows.csv
run step RUN_ID export
run eval RUN_ID 'size(steps.export.output.rows)'
run watch RUN_ID
run report RUN_ID
run pause RUN_ID
run resume RUN_ID
run terminate RUN_ID
run cancel RUN_ID
run rerun RUN_ID -i year=2026 # Start a new run with the same inputs, except one
run retry RUN_ID
run retry RUN_ID --latest --dry-run # See what a retry with the newest definition would do
run approve RUN_ID --comment 'Checked the totals'
run reject RUN_ID --comment 'Wrong year'
run signal RUN_ID trained --data '{"accuracy": 0.93}'
run resolve RUN_ID charge --outcome succeeded
run delete RUN_ID
routing show memory
routing usage
alert list --state firing
alert test
history show error_rate --since 6h --by server
usage --since 7d
usage --by tool --sort bytes # The tools that return the most
usage --unused --since 90d
kv get greeting
kv put greeting '"hello"'
kv put settings '{"retries": 3}' --if-revision 12 # Only if nobody has changed it since
kv delete greeting
kv list users/
kv watch 'users/*'
snapshot save backup.snap
snapshot inspect backup.snap
snapshot restore backup.snap --data-dir data --node-id n1 --secret-file secret
config validate
config validate --connect # Also start every server once
config show --config n1/cluster.yaml
config show --cluster # The roles, issuer, policies, alerts and model in force
config reload
`
  .trim()
  .split('\n')
