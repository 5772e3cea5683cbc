import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { loadConfig, type LoadedConfig } from '../../src/config/load.ts'
import type { FlagOverride } from '../../src/config/override.ts'
import { namesUnder } from '../../src/config/schema.ts'
import { showConfig } from '../../src/config/show.ts'
import { upstreamServersOf } from '../../src/config/servers.ts'
import { OperatingError } from '../../src/model/operating-error.ts'

const secret = 'a-secret-of-thirty-two-bytes-or-more'
const secretLine = `cluster: { secret: ${secret} }`

let folder = ''
let file = ''
beforeAll(() => {
  folder = mkdtempSync(path.join(tmpdir(), 'quorate-config-'))
  file = path.join(folder, 'cluster.yaml')
})
afterAll(() => rmSync(folder, { recursive: true, force: true }))

type Options = { env?: Record<string, string>; flags?: FlagOverride[] }

function load(text: string, { env = {}, flags = [] }: Options = {}): LoadedConfig {
  writeFileSync(file, text)
  return loadConfig({ file, env, flags })
}

/** The message, with the folder's name cut away. */
function refusal(text: string, options?: Options): string {
  try {
    load(text, options)
  } catch (error) {
    if (!(error instanceof OperatingError) || error.code !== 'bad-config') throw error
    return error.message.replaceAll(`${folder}/`, '')
  }
  throw new Error('the configuration was taken')
}

describe('an invalid configuration is refused with key, line and remedy', () => {
  const cases: readonly [name: string, yaml: string, message: string, env?: Record<string, string>][] = [
    [
      'a key that stands twice',
      `${secretLine}\nlog: { level: info }\nlog: { level: debug }`,
      'cluster.yaml:3: log: duplicate key, first defined on line 2',
    ],
    [
      'a server name that stands twice',
      `${secretLine}\nmcpServers:\n  files: { command: a }\n  files: { command: b }`,
      'cluster.yaml:4: mcpServers.files: duplicate key, first defined on line 3',
    ],
    [
      'an unknown key that is nearly one',
      `${secretLine}\nconsensus:\n  heartbeatMS: 50`,
      'cluster.yaml:3: consensus.heartbeatMS: unknown key; did you mean heartbeatMs?',
    ],
    [
      'an unknown section',
      `${secretLine}\nmcpservers: {}`,
      'cluster.yaml:2: mcpservers: unknown key; did you mean mcpServers?',
    ],
    [
      'an unknown key that is like none',
      `${secretLine}\nlog:\n  colours: true`,
      'cluster.yaml:3: log.colours: unknown key; expected one of level',
    ],
    [
      'a key that a later version may have',
      `${secretLine}\nteleporter: {}`,
      `cluster.yaml:2: teleporter: unknown key; expected one of ${namesUnder([]).join(', ')}`,
    ],
    [
      'a variable that is not set',
      'cluster:\n  secret: ${QUORATE_SECRET}',
      'cluster.yaml:2: cluster.secret: environment variable QUORATE_SECRET is not set; set it, or write ${QUORATE_SECRET:-default}',
    ],
    [
      'a variable in a list',
      `${secretLine}\nmcpServers:\n  files:\n    command: node\n    args:\n      - a\n      - \${NOWHERE}`,
      'cluster.yaml:7: mcpServers.files.args[1]: environment variable NOWHERE is not set; set it, or write ${NOWHERE:-default}',
    ],
    [
      "a reference of VS Code's",
      `${secretLine}\nnode: { id: "\${input:id}" }`,
      'cluster.yaml:2: node.id: input "id" has no value; set the environment variable QUORATE_INPUT_ID',
    ],
    [
      'text for a number',
      `${secretLine}\nconsensus: { heartbeatMs: fast }`,
      'cluster.yaml:2: consensus.heartbeatMs: expected a whole number of ms from 10 to 60000, got "fast" (time between a leader\'s heartbeats; default 100)',
    ],
    [
      'a number that is out of its range',
      `${secretLine}\nconsensus: { heartbeatMs: 3 }`,
      "cluster.yaml:2: consensus.heartbeatMs: expected a whole number of ms from 10 to 60000, got 3 (time between a leader's heartbeats; default 100)",
    ],
    [
      'a number from the environment',
      secretLine,
      'environment QUORATE_CONSENSUS_HEARTBEAT_MS: consensus.heartbeatMs: expected a whole number of ms from 10 to 60000, got "1s" (time between a leader\'s heartbeats; default 100)',
      { QUORATE_CONSENSUS_HEARTBEAT_MS: '1s' },
    ],
    [
      'a section that is no map',
      `${secretLine}\nlisten: 6270`,
      'cluster.yaml:2: listen: expected a map with keys such as http, peer, raft, got 6270',
    ],
    [
      'a list that is text',
      `${secretLine}\nhttp:\n  allowedHosts: mcp.example.org`,
      'cluster.yaml:3: http.allowedHosts: expected a list of host names, for example [mcp.example.org], got a string (additional Host headers to accept)',
    ],
    [
      'an item of a list',
      `${secretLine}\nmcpServers:\n  files:\n    command: node\n    args:\n      - [3000]`,
      'cluster.yaml:6: mcpServers.files.args[0]: expected a list of strings, got a list (arguments of command)',
    ],
    [
      'a secret that is too short, without telling it',
      'cluster:\n  secret: hunter2',
      'cluster.yaml:2: cluster.secret: expected a string of at least 32 bytes, identical on all nodes (shared secret that authenticates peers)',
    ],
    [
      'an environment value of a server, without telling it',
      `${secretLine}\nmcpServers:\n  s:\n    command: node\n    env:\n      PIN: [12345]`,
      'cluster.yaml:6: mcpServers.s.env.PIN: expected a map of strings (environment of command, added to a minimal one)',
    ],
    [
      'no secret',
      'log: { level: info }',
      'cluster.yaml:1: cluster.secret: is not set; set cluster.secretFile or QUORATE_CLUSTER_SECRET (generate a secret with: openssl rand -hex 32), or join a cluster with cluster.tokenFile; "quorate create" sets up a new cluster without any of this',
    ],
    [
      'a join token for a node that forms a cluster',
      'cluster: { tokenFile: t, join: [a:1, b:1], bootstrapExpect: 3 }',
      'cluster.yaml:1: cluster.tokenFile: conflicts with cluster.bootstrapExpect; a node either joins a cluster or bootstraps one',
    ],
    [
      'a join token, and nobody to show it to',
      'cluster: { tokenFile: t }',
      'cluster.yaml:1: cluster.tokenFile: needs cluster.join (--join HOST:PORT): peer addresses of the cluster that issued the token',
    ],
    [
      'an address without a port',
      `${secretLine}\nlisten:\n  http: localhost`,
      'cluster.yaml:3: listen.http: expected HOST:PORT, for example 127.0.0.1:6270, got "localhost" (MCP clients, admin API, health, metrics; default 127.0.0.1:6270)',
    ],
    [
      'a wildcard address that nobody can be told',
      `${secretLine}\nlisten:\n  peer: 0.0.0.0:6271`,
      'cluster.yaml:3: listen.peer: 0.0.0.0:6271 is a wildcard address, which others cannot connect to; set advertise.peer',
    ],
    [
      'an advertised wildcard address',
      `${secretLine}\nadvertise:\n  peer: "[::]:6271"`,
      'cluster.yaml:3: advertise.peer: [::]:6271 is not a reachable address; specify a host and a port',
    ],
    [
      'two listeners on one address',
      `${secretLine}\nlisten:\n  raft: 127.0.0.1:6271`,
      'cluster.yaml:3: listen.raft: 127.0.0.1:6271 is the address of listen.peer too; give it another port',
    ],
    [
      'an election timeout near the heartbeat',
      `${secretLine}\nconsensus:\n  heartbeatMs: 300`,
      'cluster.yaml:2: consensus.electionTimeoutMs: 1000 ms is less than five heartbeats of 300 ms, so a brief delay would trigger an election; expected 1500 or more',
    ],
    [
      'an id with a space',
      `${secretLine}\nnode:\n  id: node one`,
      'cluster.yaml:3: node.id: expected 1 to 64 characters from A-Z a-z 0-9 . _ -, got "node one" (permanent id of this node)',
    ],
    [
      'a label that is too long for the directory of members',
      `${secretLine}\nnode:\n  labels:\n    rack: ${'x'.repeat(257)}`,
      'cluster.yaml:4: node.labels.rack: label names and values are limited to 256 characters',
    ],
    [
      'more labels than the directory of members takes',
      `${secretLine}\nnode:\n  labels: {${Array.from({ length: 65 }, (_, n) => `l${n}: x`).join(', ')}}`,
      'cluster.yaml:3: node.labels: at most 64 labels are allowed',
    ],
    [
      'a label that is the id',
      `${secretLine}\nnode:\n  labels:\n    node: n7`,
      'cluster.yaml:4: node.labels.node: this label is reserved for the node ID; remove it, or set node.id',
    ],
    [
      'a capacity of half a core',
      `${secretLine}\nnode:\n  capacity:\n    cpu: 0.5`,
      'cluster.yaml:4: node.capacity.cpu: expected a whole number of cores from 1 to 65536, got 0.5 (cores that the node may use)',
    ],
    [
      'a memory in an ambiguous unit',
      `${secretLine}\nnode: { capacity: { memory: 16G } }`,
      'cluster.yaml:2: node.capacity.memory: expected a whole number of bytes from 1 to 1125899906842624, or a size in KiB, MiB or GiB, for example 16GiB, got "16G" (memory that the node may use)',
    ],
    [
      'more memory than there is',
      `${secretLine}\nnode: { capacity: { memory: 1048577GiB } }`,
      'cluster.yaml:2: node.capacity.memory: expected a whole number of bytes from 1 to 1125899906842624, or a size in KiB, MiB or GiB, for example 16GiB, got "1048577GiB" (memory that the node may use)',
    ],
    [
      'a capacity that is nearly one',
      `${secretLine}\nnode: { capacity: { gpus: 2 } }`,
      'cluster.yaml:2: node.capacity.gpus: unknown key; did you mean gpu?',
    ],
    [
      'a join of nobody but itself',
      `cluster:\n  secret: ${secret}\n  join: [127.0.0.1:6271]`,
      'cluster.yaml:3: cluster.join: lists only this node, whose own listen.peer is 127.0.0.1:6271; name another member, or give this node other ports with --listen-http, --listen-peer and --listen-raft ("quorate dev --join" does that for a local cluster); for a single-node cluster, set cluster.bootstrapExpect: 1',
    ],
    [
      'three nodes and nobody to join',
      `cluster:\n  secret: ${secret}\n  bootstrapExpect: 3`,
      'cluster.yaml:3: cluster.bootstrapExpect: 3 nodes form the cluster, but cluster.join names none of the others; list their peer addresses there',
    ],
    [
      'one node and somebody to join',
      `cluster:\n  secret: ${secret}\n  join: [10.0.0.1:6271]\n  bootstrapExpect: 1`,
      'cluster.yaml:4: cluster.bootstrapExpect: 1 bootstraps a single-node cluster, but cluster.join lists other nodes; set the number of initial nodes, or remove cluster.join',
    ],
    [
      'eight nodes',
      `cluster:\n  secret: ${secret}\n  bootstrapExpect: 8`,
      'cluster.yaml:3: cluster.bootstrapExpect: expected a whole number of nodes from 1 to 7, got 8 (number of nodes that bootstrap the cluster)',
    ],
    [
      'an address to join that stands twice',
      `cluster:\n  secret: ${secret}\n  bootstrapExpect: 3\n  join: [a:1, a:1]`,
      'cluster.yaml:4: cluster.join[1]: a:1 is listed twice; keep one',
    ],
    [
      'secret and secretFile',
      `cluster:\n  secret: ${secret}\n  secretFile: nowhere`,
      'cluster.yaml:3: cluster.secretFile: conflicts with cluster.secret (FOLDER/cluster.yaml:2); keep one',
    ],
    [
      'a secret file that is not there',
      'cluster:\n  secretFile: /nonexistent/secret',
      'cluster.yaml:2: cluster.secretFile: cannot read /nonexistent/secret (ENOENT); copy it from another node, or for a new cluster generate one with: openssl rand -hex 32 > /nonexistent/secret',
    ],
    [
      'a secret file that may be there, which no advice may overwrite',
      'cluster:\n  secretFile: /dev/null/secret',
      'cluster.yaml:2: cluster.secretFile: cannot read /dev/null/secret (ENOTDIR); check the path and its permissions',
    ],
    [
      'a reserved server name',
      `${secretLine}\nmcpServers:\n  quorate: { command: a }`,
      'cluster.yaml:3: mcpServers.quorate: the name quorate is reserved; choose another',
    ],
    [
      'a server name with other characters',
      `${secretLine}\nmcpServers:\n  "???": { command: a }`,
      'cluster.yaml:3: mcpServers."???": invalid server name: use 1 to 48 characters from A-Z a-z 0-9 _ - without "__"',
    ],
    [
      'a server with neither command nor url',
      `${secretLine}\nmcpServers:\n  s: {}`,
      'cluster.yaml:3: mcpServers.s: needs command (a stdio server) or url (an HTTP server)',
    ],
    [
      'a server with both command and url',
      `${secretLine}\nmcpServers:\n  s: { command: a, url: "http://localhost/mcp" }`,
      'cluster.yaml:3: mcpServers.s: has both command and url; keep one',
    ],
    [
      'a transport that nobody knows',
      `${secretLine}\nmcpServers:\n  s:\n    type: websocket\n    url: http://localhost/ws`,
      'cluster.yaml:4: mcpServers.s.type: expected one of stdio, http, streamable-http, streamableHttp, sse, got "websocket" (transport; inferred from command or url if omitted)',
    ],
    [
      'the old transport for a program',
      `${secretLine}\nmcpServers:\n  s:\n    type: sse\n    command: node`,
      'cluster.yaml:4: mcpServers.s.type: sse cannot be used with command; omit type, or set it to stdio',
    ],
    [
      'a group that is no path',
      `${secretLine}\nmcpServers:\n  s:\n    command: node\n    groups: [a/b]`,
      'cluster.yaml:5: mcpServers.s.groups[0]: expected a list of names of 1 to 48 characters from A-Z a-z 0-9 _ -, for example [research], got "a/b" (the server is part of /mcp/group/{name} for each name)',
    ],
    [
      'a health check where something else answers',
      `${secretLine}\nhttp: { health: { path: /sse } }`,
      'cluster.yaml:2: http.health.path: expected a path, for example /healthz; not /mcp, /sse, /messages, /v1, /metrics or /readyz, got "/sse" (path of the liveness probe; default /healthz)',
    ],
    [
      'a naming that nobody knows',
      `${secretLine}\nmcp: { naming: sometimes }`,
      'cluster.yaml:2: mcp.naming: expected one of always, conditional, never, got "sometimes" (when /mcp prefixes tools and prompts with the server name; default always)',
    ],
    [
      'a type that does not fit',
      `${secretLine}\nmcpServers:\n  s:\n    type: http\n    command: node`,
      'cluster.yaml:4: mcpServers.s.type: http cannot be used with command; omit type, or set it to stdio',
    ],
    [
      'headers of a program',
      `${secretLine}\nmcpServers:\n  s:\n    command: node\n    headers: { a: b }`,
      'cluster.yaml:5: mcpServers.s.headers: does not apply to a server with command; remove it',
    ],
    [
      'a server that is text',
      `${secretLine}\nmcpServers:\n  s: npx`,
      'cluster.yaml:3: mcpServers.s: expected a map with keys such as type, command, args, env, got a string',
    ],
    ['a file that is a list', '- a', 'cluster.yaml:1: expected a map of sections, such as cluster and mcpServers'],
    [
      'a key that poisons',
      `${secretLine}\nnode: { labels: { __proto__: x } }`,
      'cluster.yaml:2: node.labels: __proto__ cannot be used as a key',
    ],
  ]
  it.each(cases)('%s', (_, yaml, message, env) => {
    expect(refusal(yaml, { env: env ?? {} })).toBe(message.replaceAll('FOLDER/', ''))
  })

  it.each([
    ['a parameter of a URL', 'url: example.org/mcp?api_key=s3cr3t', 'got "example.org/mcp?api_key=[redacted]"'],
    ['a password in a URL', 'url: "ftp://u:s3cr3t@example.org"', 'got "ftp://[redacted]@example.org"'],
    ['a variable of a secret name', 'url: "${MY_TOKEN}"', 'got "[redacted]"'],
    ['an argument behind a flag of a secret name', 'args: [--api-key, [53137]]', 'got a list'],
    ['an environment value with an open variable', 'env: { ANY: "a${s3cr3t" }', 'unsupported variable reference'],
    ['an argument with what is no variable', 'args: ["a${s3cr3t!x}"]', 'unsupported variable reference'],
    ['one text for all arguments', 'args: --api-key s3cr3t', 'got a string'],
    ['one text for all headers', 'headers: "X-Api-Key: s3cr3t"', 'got a string'],
  ])('without the secret in %s', (_, key, told) => {
    const message = refusal(`${secretLine}\nmcpServers:\n  s:\n    ${key}`, { env: { MY_TOKEN: 's3cr3t' } })
    expect(message).toContain(told)
    expect(message).not.toMatch(/s3cr3t|53137/)
  })

  it('invalid YAML is reported with its line', () => {
    expect(refusal('cluster: {\nlog: [')).toMatch(/^cluster.yaml:\d: invalid YAML: /)
  })

  it.each([
    [
      `consensus: { heartbeatMs: \${HB:-70} }\n${secretLine}`,
      '1: invalid YAML: Unexpected flow-map-start at node end; inside braces or brackets, quote a string that contains "${"',
    ],
    [`cluster:\n  secret: |${secret}`, '2: invalid YAML: Block scalar header includes extra characters'],
    ['cluster:\n  secret: !s3cr3t!', '2: invalid YAML: quote a string that starts with "!"'],
  ])('invalid YAML is reported once, and never quoted: %j', (text, told) => {
    expect(refusal(text)).toBe(`cluster.yaml:${told}`)
  })

  it('a missing file is named', () => {
    expect(() => loadConfig({ file: '/nonexistent/a.yaml', env: {}, flags: [] })).toThrow(
      'cannot read configuration file /nonexistent/a.yaml (ENOENT); check the path given with --config',
    )
  })

  it('YAML that is too deep for the parser names the limit', () => {
    expect(refusal(`a: ${'['.repeat(20_000)}${']'.repeat(20_000)}`)).toContain('the limit is 64 levels')
  })

  it('aliases that would fill the memory are refused', () => {
    const levels = Array.from({ length: 12 }, (_, i) => `x${i}: &x${i} [${`*x${i - 1}, `.repeat(9)}]`).slice(1)
    expect(refusal(`x0: &x0 [a]\n${levels.join('\n')}`)).toContain('is too deep or too large')
  })

  it('all problems of a file are reported together, in line order', () => {
    const message = refusal(
      'cluster:\n  secret: ${NOWHERE}\n  nmae: x\nconsensus:\n  heartbeatMs: 2\nlisten:\n  peer: 0.0.0.0:1\nmcpServers:\n  group: { command: a }',
    )
    expect(message.split('\n')).toEqual([
      'the configuration has 5 problems:',
      '  cluster.yaml:2: cluster.secret: environment variable NOWHERE is not set; set it, or write ${NOWHERE:-default}',
      '  cluster.yaml:3: cluster.nmae: unknown key; did you mean name?',
      "  cluster.yaml:5: consensus.heartbeatMs: expected a whole number of ms from 10 to 60000, got 2 (time between a leader's heartbeats; default 100)",
      '  cluster.yaml:7: listen.peer: 0.0.0.0:1 is a wildcard address, which others cannot connect to; set advertise.peer',
      '  cluster.yaml:9: mcpServers.group: the name group is reserved; choose another',
    ])
  })
})

describe('a valid configuration', () => {
  it('is a single node if it names no others', () => {
    const { config, warnings } = load(secretLine)
    expect(config.cluster).toEqual({
      name: 'quorate',
      relay: true,
      statefulSet: null,
      serviceAccountDir: null,
      join: [],
      bootstrapExpect: 1,
      secret,
      secretFile: null,
      tokenFile: null,
      featureLevelMax: null,
    })
    expect(config.listen.http).toBe('127.0.0.1:6270')
    expect(warnings).toEqual([])
  })

  it('joins an existing cluster, and never bootstraps, with join but no bootstrapExpect', () => {
    const { config, warnings } = load(`cluster:\n  secret: ${secret}\n  join: [127.0.0.2:6271, 127.0.0.1:6271]`)
    expect(config.cluster).toMatchObject({ join: ['127.0.0.2:6271', '127.0.0.1:6271'], bootstrapExpect: null })
    expect(warnings).toEqual([])
  })

  it('needs no secret with a join token, or with the stored credentials of a join', () => {
    const { config, warnings } = load('cluster: { tokenFile: t, join: [localhost:1] }')
    expect(config.cluster).toMatchObject({ secret: null, bootstrapExpect: null })
    expect(warnings).toEqual([])
    writeFileSync(path.join(folder, 'cluster.json'), '{}')
    expect(load(`node: { dataDir: ${folder} }`).config.cluster.secret).toBeNull()
    rmSync(path.join(folder, 'cluster.json'))
  })

  it.each<[string, string, Record<string, string>, number | null]>([
    ['nothing', '', {}, null],
    ['a number', 'node: { capacity: { memory: 5 } }', {}, 5],
    ['KiB', 'node: { capacity: { memory: 3KiB } }', {}, 3072],
    ['MiB', 'node: { capacity: { memory: 2MiB } }', {}, 2_097_152],
    ['GiB', 'node: { capacity: { memory: 16GiB } }', {}, 17_179_869_184],
    ['a variable', 'node: { capacity: { memory: "${MEMORY}" } }', { MEMORY: '1GiB' }, 1_073_741_824],
    ['a variable that is a number', 'node: { capacity: { memory: "${MEMORY}" } }', { MEMORY: '7' }, 7],
    ['the environment', '', { QUORATE_NODE_CAPACITY_MEMORY: '1KiB' }, 1024],
  ])('gives memory in bytes: %s', (_, yaml, env, memory) => {
    const loaded = load(`${secretLine}\n${yaml}`, { env })
    expect(loaded.config.node.capacity).toEqual({ cpu: null, gpu: null, memory })
    expect(showConfig(loaded)).toContainEqual(expect.objectContaining({ key: 'node.capacity.memory', value: memory }))
  })

  it('prefers flags to the environment, and the environment to the file', () => {
    const flags = [{ key: 'node.id', flag: '--node-id', value: 'from-flag' }]
    const env = { QUORATE_NODE_ID: 'from-env', QUORATE_NODE_DATA_DIR: '/env', QUORATE_CONSENSUS_HEARTBEAT_MS: '50' }
    const { config, origins } = load(`${secretLine}\nnode:\n  id: from-file\n  dataDir: /file`, { env, flags })
    expect(config.node).toMatchObject({ id: 'from-flag', dataDir: '/env' })
    expect(config.consensus.heartbeatMs).toBe(50)
    expect(origins.get('node.id')).toEqual({ kind: 'flag', name: '--node-id' })
    expect(origins.get('node.dataDir')).toEqual({ kind: 'environment', name: 'QUORATE_NODE_DATA_DIR' })
    expect(origins.get('cluster.secret')).toEqual({ kind: 'file', file, line: 1 })
  })

  it('mentions the missing file when the environment is incomplete', () => {
    expect(() => loadConfig({ file: null, env: {}, flags: [] })).toThrow(
      /^without a configuration file: cluster\.secret: is not set; set cluster/,
    )
  })

  it('needs no file when the environment is complete', () => {
    const env = {
      QUORATE_CLUSTER_SECRET: secret,
      QUORATE_CLUSTER_JOIN: 'a:1, b:1',
      QUORATE_CLUSTER_BOOTSTRAP_EXPECT: '3',
    }
    const { config } = loadConfig({ file: null, env, flags: [] })
    expect(config.cluster).toMatchObject({ secret, join: ['a:1', 'b:1'], bootstrapExpect: 3 })
  })

  it("expands variables, uses defaults for empty ones too, and converts them to the key's type", () => {
    const env = { NAME: 'prod', EMPTY: '', HEARTBEAT: '80' }
    const { config } = load(
      `cluster: { secret: ${secret}, name: "\${NAME}-1" }\nnode: { dataDir: "\${EMPTY:-/var}/$\${x}" }\nconsensus: { heartbeatMs: "\${HEARTBEAT}" }`,
      { env },
    )
    expect(config.cluster.name).toBe('prod-1')
    expect(config.node.dataDir).toBe('/var/${x}')
    expect(config.consensus.heartbeatMs).toBe(80)
  })

  it('warns of unknown QUORATE_ variables, not of those that the file uses or the CLI knows', () => {
    const env = { QUORATE_SECRET: secret, QUORATE_URL: 'http://x', QUORATE_LOG_LEVLE: 'debug' }
    expect(load('cluster: { secret: "${QUORATE_SECRET}" }', { env }).warnings).toEqual([
      'ignoring unknown environment variable QUORATE_LOG_LEVLE; did you mean QUORATE_LOG_LEVEL?',
    ])
  })

  it('warns of an even number of nodes and of nodes that are not listed', () => {
    expect(load(`cluster: { secret: ${secret}, bootstrapExpect: 4, join: [localhost:1] }`).warnings).toEqual([
      'cluster.join names 1 of the 3 other nodes that form the cluster; list all, so that any two of them find each other',
      'cluster.bootstrapExpect is 4: an even number of nodes survives no more failures than 3; 3, 5 or 7 are better',
    ])
  })

  it('warns when it names other machines but listens only on loopback', () => {
    const others = `cluster: { secret: ${secret}, join: [10.0.0.2:6271] }\n`
    const unreachable = (name: string, address: string): string =>
      `${name} is ${address}, which the other machines in cluster.join cannot reach; use a network address of this machine`
    const raft = unreachable('listen.raft', '127.0.0.1:6272')
    expect(load(others).warnings).toEqual([unreachable('listen.peer', '127.0.0.1:6271'), raft])
    expect(load(`${others}listen: { peer: 10.0.0.1:6271 }`).warnings).toEqual([raft])
    expect(load(`${others}advertise: { peer: 10.0.0.1:6271, raft: 10.0.0.1:6272 }`).warnings).toEqual([])
    expect(load(`${others}listen: { peer: 10.0.0.1:6271 }\nadvertise: { peer: localhost:1 }`).warnings).toEqual([
      unreachable('advertise.peer', 'localhost:1'),
      raft,
    ])
  })

  it('reads the secret from its file, and warns when others can read it', () => {
    const secretFile = path.join(folder, 'secret')
    writeFileSync(secretFile, `${secret}\n`, { mode: 0o600 })
    expect(load(`cluster: { secretFile: ${secretFile} }`)).toMatchObject({
      config: { cluster: { secret } },
      warnings: [],
    })
    chmodSync(secretFile, 0o644)
    expect(load(`cluster: { secretFile: ${secretFile} }`).warnings).toEqual([
      `secret file ${secretFile} is readable by other users; run: chmod 600 ${secretFile}`,
    ])
    writeFileSync(secretFile, 'x'.repeat(4097))
    expect(refusal(`cluster: { secretFile: ${secretFile} }`)).toContain('secret (larger than 4096 bytes)')
  })

  it('allows any number of listeners on port 0', () => {
    const any = '127.0.0.1:0'
    const { listen } = load(`${secretLine}\nlisten: { http: "${any}", peer: "${any}", raft: "${any}" }`).config
    expect(listen).toEqual({ http: any, peer: any, raft: any })
  })

  it('runs a pasted block, without the servers that are disabled or placed elsewhere', () => {
    const pasted = JSON.stringify({
      github: { type: 'stdio', command: 'npx', args: ['-y', 'x'], env: { TOKEN: 'abc' } },
      docs: {
        type: 'streamable-http',
        url: 'https://docs.example.org/mcp',
        headers: { Authorization: 'Bearer x' },
        isolation: 'session',
        isolatedMax: 3,
        deny: { tools: ['delete_*'] },
        groups: ['b', 'a', 'b'],
        whenUnavailable: 'hide',
        timeoutMs: 3_600_000,
      },
      off: { command: 'false', disabled: true },
      far: { command: 'true', placement: { where: { node: 'n3' } } },
    })
    const { config } = load(`${secretLine}\nmcpServers: ${pasted}`)
    expect(upstreamServersOf(config, { node: 'n1' })).toMatchObject([
      {
        name: 'github',
        priority: 0,
        timeoutMs: 60_000,
        timeoutMaxMs: 1_800_000,
        isolation: 'auto',
        isolatedMax: 64,
        allow: { tools: [], resources: [], prompts: [] },
        deny: { tools: [], resources: [], prompts: [] },
        groups: [],
        whenUnavailable: 'keep',
        link: { kind: 'stdio', command: 'npx', args: ['-y', 'x'], env: { TOKEN: 'abc' }, cwd: null },
      },
      {
        name: 'docs',
        priority: 0,
        timeoutMs: 3_600_000,
        timeoutMaxMs: 3_600_000,
        isolation: 'session',
        isolatedMax: 3,
        allow: { tools: [], resources: [], prompts: [] },
        deny: { tools: ['delete_*'], resources: [], prompts: [] },
        groups: ['a', 'b'],
        whenUnavailable: 'hide',
        link: {
          kind: 'http',
          url: 'https://docs.example.org/mcp',
          headers: { Authorization: 'Bearer x' },
          transport: 'streamable-http',
        },
      },
    ])
    expect(upstreamServersOf(config, { node: 'n3' }).map((server) => server.name)).toEqual(['github', 'docs', 'far'])
  })
})

describe('the transport of a server with a url', () => {
  it.each([
    ['', 'inferred'],
    ['type: http', 'inferred'],
    ['type: streamable-http', 'streamable-http'],
    ['type: streamableHttp', 'streamable-http'],
    ['type: sse', 'sse'],
  ])('%s: %s', (type, transport) => {
    const { config } = load(`${secretLine}\nmcpServers:\n  s:\n    url: http://localhost/x\n    ${type}`)
    const [server] = upstreamServersOf(config, {})
    expect(server).toMatchObject({ isolatedMax: 1024, link: { kind: 'http', transport } })
  })
})

describe('config show', () => {
  it('lists every value with its origin, and no secret', () => {
    const hidden = ['s3cr3t-env', 's3cr3t-head', 's3cr3t-arg', 's3cr3t-url', 's3cr3t-var', secret]
    const loaded = load(
      [
        secretLine,
        'mcpServers:',
        '  secrets:',
        '    command: vault',
        '    args: [--api-key, s3cr3t-arg, --token=s3cr3t-arg, "${MY_TOKEN}", plain]',
        '    env: { ANY: s3cr3t-env }',
        '  web:',
        '    url: https://u:s3cr3t-url@example.org/mcp?api_key=s3cr3t-url&a=b',
        '    headers: { X-Any: s3cr3t-head }',
      ].join('\n'),
      { env: { MY_TOKEN: 's3cr3t-var', QUORATE_LOG_LEVEL: 'warn' } },
    )
    const rows = showConfig(loaded)
    const text = JSON.stringify(rows)
    for (const value of hidden) expect(text).not.toContain(value)
    const byKey = new Map(rows.map((row) => [row.key, row]))
    expect(byKey.get('cluster.secret')).toMatchObject({ value: '[redacted]', origin: `${file}:1` })
    expect(byKey.get('log.level')).toMatchObject({ value: 'warn', origin: 'environment QUORATE_LOG_LEVEL' })
    expect(byKey.get('listen.http')).toMatchObject({ value: '127.0.0.1:6270', origin: 'default' })
    expect(byKey.get('mcpServers.secrets.command')).toMatchObject({ value: 'vault', origin: `${file}:4` })
    expect(byKey.get('mcpServers.secrets.args')?.value).toEqual([
      '--api-key',
      '[redacted]',
      '--token=[redacted]',
      '[redacted]',
      'plain',
    ])
    expect(byKey.get('mcpServers.web.url')?.value).toBe('https://[redacted]@example.org/mcp?api_key=[redacted]&a=b')
  })
})

describe('a file with a mistake that could change its meaning', () => {
  const server = (keys) => `mcpServers: { a: { command: x, ${keys} } }`

  it.each([
    ['extras:', 'extras: unknown key'],
    [server('enabled: '), 'enabled: expected true or false'],
    ['log: { colour }', 'a key has no value'],
    [server('denny: null'), 'did you mean deny?'],
    [server('placement: { where: { zone: } }'), 'where.zone: expected a map of strings'],
    ['node: { id: !name n7 }', 'starts with "!"'],
    ['log: &defaults', 'anchor without a value'],
    [server('disabled:true'), 'space after the colon'],
    [server('placement: { where: {node:n1} }'), 'space after the colon'],
    [server('deny: *dangr'), 'unknown YAML alias'],
    ['auth: { apiKeys: [{ name: a, key: !env ADMIN_KEY }] }', 'starts with "!"'],
    ['auth: { apiKey: }', 'unknown key'],
  ])('is refused: %j', (text, cause) => {
    expect(refusal(`${secretLine}\n${text}`)).toContain(cause)
  })
})

it('advises another working directory, and no new secret, if the secret lies beside the file', () => {
  writeFileSync(path.join(folder, 'secret-beside'), secret, { mode: 0o600 })
  const message = refusal('cluster:\n  secretFile: secret-beside')
  expect(message).toContain(`run the command in ${folder}, which has that file`)
  expect(message).not.toContain('openssl')
})
