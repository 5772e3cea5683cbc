import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { enforcedFilters } from '../../src/config/sections/capabilities.ts'
import { deriveDevNodes } from '../../src/config/dev.ts'
import { loadConfig, loadConfigObject } from '../../src/config/load.ts'
import { allServersOf } from '../../src/config/servers.ts'
import { showConfig } from '../../src/config/show.ts'

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-dialects-'))
afterAll(() => rmSync(folder, { recursive: true, force: true }))

const url = 'http://127.0.0.1:9/mcp'
const env = { DIR: 'books', DB_TOKEN: 's3cr3t', QUORATE_INPUT_DB_PIN: 's3cr3t' }
const db = { command: 'db' }

function write(name, contents) {
  writeFileSync(path.join(folder, name), contents, { mode: 0o600 })
  return path.join(folder, name)
}

function load(contents, name = typeof contents === 'string' ? 'c.yaml' : 'c.json') {
  const file = write(name, typeof contents === 'string' ? contents : JSON.stringify(contents, null, 2))
  return loadConfig({ file, env, needsSecret: false })
}

/** Also checks that the file which `dev` derives means the same. */
function servers(contents, name?) {
  const base = load(contents, name)
  const [node] = deriveDevNodes({ base, count: 1, dataDir: path.join(folder, 'data') })
  expect(allServersOf(loadConfig({ file: node.configFile, env }).config)).toEqual(allServersOf(base.config))
  return base.config.mcpServers
}

describe('client files', () => {
  it.each([
    ['VS Code', { servers: { db: { ...db, args: ['x'], dev: { watch: '*' } } }, inputs: [] }],
    ['VS Code settings', { 'editor.tabSize': 2, mcp: { servers: { db: { ...db, args: ['x'] } } } }],
    ['a bare server map', { db: { ...db, args: ['x'] } }],
    ['opencode 2', { mcp: { servers: { db: { type: 'local', command: ['db', 'x'], codemode: false } } } }],
    ['Claude Desktop', { globalShortcut: '', mcpServers: { db: { ...db, args: ['x'] } } }],
    ['Cline', { mcpServers: { db: { ...db, args: ['x'], autoApprove: ['a'], transportType: 'stdio' } } }],
    [
      'Zed',
      {
        vim_mode: true,
        node: { path: 'n' },
        context_servers: { db: { command: { path: 'db', args: ['x'], env: null } }, extension: { settings: {} } },
      },
    ],
    ['opencode', { share: 'manual', mcp: { db: { type: 'local', command: ['db', 'x'], enabled: true } } }],
  ])('reads %s', (_, file) => {
    expect(Object.entries(servers(file))).toMatchObject([
      ['db', { ...db, args: ['x'], disabled: false, allow: { tools: [] } }],
    ])
  })

  it("leaves Codex's variables unset if the node lacks them", () => {
    const toml = '[mcp_servers.db]\ncommand = "db"\nenv_vars = ["SSL_CERT_FILE", { name = "DIR" }]\nenv.E = "${E:-}"'
    expect(servers(toml, 'c.toml').db.env).toEqual({ DIR: 'books', E: '' })
  })

  it('reads Continue', () => {
    const yaml = `name: Assistant
schema: v1
models: [{ name: m, apiKey: "\${{ secrets.UNSET }}" }]
mcpServers:
  - { name: My DB, command: db, args: ["\${{ inputs.db-pin }}"], connectionTimeout: 9000 }
  - uses: owner/block
  - { name: web, type: sse, url: "${url}", apiKey: "\${{secrets.DB_TOKEN}}", requestOptions: { headers: { A: b } } }
`
    expect(servers(yaml)).toMatchObject({
      'My-DB': { args: ['s3cr3t'], startTimeoutMs: 9000 },
      web: { type: 'sse', headers: { A: 'b', Authorization: 'Bearer s3cr3t' } },
    })
    expect(load(yaml).warnings.join()).toMatch(/c.yaml:6: .*only Continue/)
    expect(() => load(`${yaml}  - { name: web, command: x }`)).toThrow(/c.yaml:8: .*earlier server/)
    expect(() => load(`${yaml}  - { command: x }`)).toThrow(/c.yaml:8: .*with a name/)
  })

  it('reads goose and its recipes', () => {
    const stdio = {
      name: 'db',
      type: 'stdio',
      cmd: 'db',
      envs: { A: 1 },
      env_keys: ['DIR'],
      timeout: 7200,
      bundled: null,
    }
    const headers = { Authorization: 'Bearer ${DB_TOKEN}', Team: '$TEAM' }
    const web = {
      type: 'streamable_http',
      uri: url,
      headers,
      envs: { TEAM: 'a' },
      env_keys: ['DB_TOKEN'],
      enabled: false,
    }
    const extensions = {
      developer: { type: 'builtin', enabled: true },
      db: { ...stdio, available_tools: [] },
      web: { ...web, available_tools: ['read'] },
    }
    const found = servers({ GOOSE_MODEL: 'm', extensions }, 'config.yaml')
    expect(Object.keys(found)).toEqual(['db', 'web'])
    expect(found).toMatchObject({
      db: { ...db, env: { A: '1', DIR: 'books' }, timeoutMs: 7_200_000, deny: { tools: [] } },
      web: { url, disabled: true, headers: { Authorization: 'Bearer s3cr3t', Team: 'a' }, allow: { tools: ['read'] } },
    })
    expect(servers({ title: 'Recipe', extensions: [stdio] })).toMatchObject({ db })
  })

  it('reads Codex, with its variables and timeouts', () => {
    const toml = `approval_policy = "never"\n[mcp_servers.db]\ncommand = "db"\nenv_vars = ["DIR"]\nstartup_timeout_sec = 2.5\n[mcp_servers.web]\nurl = "${url}"\nbearer_token_env_var = "DB_TOKEN"\nenv_http_headers = { X-Dir = "DIR" }\n`
    expect(servers(toml, 'c.toml')).toMatchObject({
      db: { env: { DIR: 'books' }, startTimeoutMs: 2500, priority: 0 },
      web: { headers: { Authorization: 'Bearer s3cr3t', 'X-Dir': 'books' } },
    })
    expect(() => load(`${toml}heders = 1`, 'c.toml')).toThrow(
      'c.toml:10: mcpServers.web.heders: unknown key; did you mean headers?',
    )
  })

  it.each([
    [
      { httpUrl: url, timeout: 30_000 },
      { url, timeoutMs: 30_000 },
    ],
    [
      { serverUrl: url, timeout: 90 },
      { url, timeoutMs: 90_000 },
    ],
    [{ transport: { type: 'sse', url } }, { url, type: 'sse' }],
    [
      { command: 'node db.js', args: ['-r'] },
      { command: 'node', args: ['db.js', '-r'] },
    ],
    [{ command: '/opt/My App/db' }, { command: '/opt/My App/db', args: [] }],
    [{ ...db, enabled: false }, { disabled: true }],
    [{ ...db, includeTools: ['a'] }, { allow: { tools: ['a'] } }],
    [{ ...db, tools: ['a'] }, { allow: { tools: ['a'] } }],
    [{ ...db, includeTools: [] }, { deny: { tools: ['*'] } }],
    [{ ...db, disabledTools: ['b'], deny: { tools: ['a'] } }, { deny: { tools: ['a', 'b'] } }],
    [
      { ...db, args: ['${env:DIR}', '${workspaceFolder}', '${userHome}', '$DIR', '$${DIR}'] },
      { args: ['books', process.cwd(), homedir(), '$DIR', '${DIR}'] },
    ],
  ])('translates %j', (entry, expected) => {
    expect(servers({ mcpServers: { db: entry } }).db).toMatchObject(expected)
  })

  it.each([
    [{ mcp: { allowed: ['other'] } }, { disabled: true }],
    [{ mcp: { excluded: ['db'] } }, { disabled: true }],
    [{ permissions: [{ action: 'db_drop', effect: 'deny' }] }, { deny: { tools: ['drop'] } }],
    [{ excludeTools: ['drop'] }, { deny: { tools: ['drop'] } }],
    [{ permissions: { deny: ['mcp__db__drop', 'mcp__other'] } }, { deny: { tools: ['drop'] } }],
    [{ tools: { '*_drop': false, 'other_*': false } }, { deny: { tools: ['*_drop', 'drop'] } }],
    [
      { context_servers: {}, agent: { profiles: { write: { context_servers: { db: { tools: { drop: false } } } } } } },
      { deny: { tools: ['drop'] } },
    ],
  ])('applies the restriction %j', (settings, expected) => {
    expect(servers({ ...settings, mcpServers: { db } }).db).toMatchObject(expected)
  })

  it.each([
    [{ ...db, args: ['$DIR'] }, 'args[0]: $DIR is used literally; write ${DIR}'],
    [{ ...db, args: ['\u2013read-only'] }, 'typographic dash'],
    [{ ...db, timeout: 90 }, 'read as 90 seconds'],
    [{ ...db, disabledTools: ['drop '] }, 'ends with whitespace'],
    [{ ...db, trust: true }, 'ignoring "trust"'],
    [{ command: './db --fast' }, 'arguments belong in args'],
    [{ url: '${UNSET}', disabled: true }, 'cannot be enabled yet'],
  ])('warns about %j', (entry, warning) => {
    expect(load({ mcpServers: { db: entry } }).warnings).toEqual([expect.stringContaining(warning)])
  })

  it.each([
    [{ ...db, disabledTool: ['a'] }, 'unknown key'],
    [{ ...db, disabledTools: 'a' }, 'expected a list of strings'],
    [{ ...db, timeoutMs: '500' }, 'remove the quotes'],
    [{ ...db, circuit_breaker: { recovery_timeout: 30 } }, 'write "recoveryTimeoutMs: 30000"'],
    [{ ...db, health_check_interval: 30 }, 'write "healthCheck: { intervalMs: 30000 }"'],
    [{ ...db, loadBalancing: { resource_aware: true } }, 'write "strategy: resource_aware"'],
    [{ ...db, tools: { t: { resources: { max_duration: '2h' } } } }, 'write "timeoutMs: 7200000"'],
    [{ ...db, max_duration: '30_minutes' }, 'write "timeoutMs: 1800000"'],
    [{ ...db, max_duration: '2 Hours' }, 'write "timeoutMs: 7200000"'],
    [{ ...db, max_duration: 'a while' }, 'write "timeoutMs: MILLISECONDS"'],
    [{ ...db, resolution_priority: 'high' }, 'write "priority: NUMBER"'],
    [{ ...db, failover_priority: 1 }, 'write "fallback: ['],
    [{ ...db, fallback: ['db'] }, 'its own fallback'],
    [{ ...db, enforceCapabilities: true, capabilities: [] }, 'would hide everything'],
    [{ ...db, enabled: true, disabled: true }, 'conflicts with'],
    [{ ...db, envFile: 'missing.env' }, 'cannot read missing.env'],
    [{ url: '${input:db-url}' }, 'input "db-url" has no value; set the environment variable QUORATE_INPUT_DB_URL'],
  ])('rejects %j', (entry, error) => {
    expect(() => load({ mcpServers: { db: entry } })).toThrow(error)
  })

  it('enforces a list of capabilities that names tools and ways to read resources', () => {
    const filtersOf = (capabilities) =>
      enforcedFilters(
        load({ mcpServers: { db: { ...db, enforceCapabilities: true, capabilities } } }).config.mcpServers.db,
      )
    expect(filtersOf(['execute_query', 'list_resources'])).toMatchObject({
      allow: { tools: ['execute_query'] },
      deny: { tools: [], resources: [], prompts: ['*'] },
    })
    expect(filtersOf(['read_resource']).deny).toEqual({ tools: ['*'], resources: [], prompts: ['*'] })
    expect(filtersOf(['tools', 'search']).allow.tools).toEqual([])
  })

  it('reads decimal sizes and the names of units', () => {
    const capacityOf = (capacity) => load({ node: { capacity } }).config.node.capacity
    expect(capacityOf({ memory: '32GB', disk: '1.5 GiB', gpu: [0, 'b'] })).toMatchObject({
      memory: 32e9,
      disk: 1.5 * 2 ** 30,
      gpu: ['0', 'b'],
    })
    for (const gpu of [['0', 0], ['0,1'], '0,1']) expect(() => capacityOf({ gpu })).toThrow('a list of distinct names')
  })

  it('warns of equal priorities without domains, and of one that is only metadata', () => {
    const warningsOf = (entry) =>
      load({ mcpServers: { a: { ...db, ...entry }, b: { ...db, ...entry } } }).warnings.join()
    expect(warningsOf({})).toBe('')
    expect(warningsOf({ priority: 1 })).toContain('a, b have the same priority (1)')
    expect(warningsOf({ metadata: { resolution_priority: 2 } })).toContain('write "priority: 2"')
  })

  it('ignores unknown top-level keys only in a settings file', () => {
    const file = { mcpServers: { db }, fontSize: 12 }
    expect(load(file, 'settings.json').warnings).toEqual([expect.stringContaining('ignoring "fontSize"')])
    expect(() => load(file)).toThrow('fontSize: unknown key')
  })

  it('renames servers, but never merges them', () => {
    expect(Object.keys(servers({ servers: { 'io.acme/db': db } }))).toEqual(['io-acme-db'])
    expect(() => load({ servers: { 'a b': db, 'a.b': db } })).toThrow('"a-b" is taken')
  })

  it('keeps the spelling of numbers', () => {
    expect(servers('mcpServers: { db: { command: db, args: [1.10, 007, True] } }').db.args).toEqual([
      '1.10',
      '007',
      'True',
    ])
  })

  it.each([
    ['A=1\n   \n  # indented\n\tB = 2 # why\n# C=3', { A: '1', B: '2' }],
    ['A="one\ntwo"\n# C="\nB=\'#\'\nE=', { A: 'one\ntwo', B: '#', E: '' }],
    ['A="C:\\dir\\"\nB="a=b"\nC={"k": "v"}', { A: 'C:\\dir\\', B: 'a=b', C: '{"k": "v"}' }],
    ['', {}],
  ])('reads the envFile %j', (text, variables) => {
    expect(servers({ mcpServers: { db: { ...db, envFile: write('x.env', text) } } }).db.env).toEqual(variables)
  })

  it('names the line of a mistake in an envFile, without its text', () => {
    const loadWith = (text) => load({ mcpServers: { db: { ...db, envFile: write('x.env', text) } } })
    expect(() => loadWith('A="1\n2"\ns3cr3t\nB=2')).toThrow(/x\.env:3: expected NAME=value or a # comment$/)
    expect(loadWith('A=1\nB="open\nC="3"\nD="4"')).toMatchObject({
      config: { mcpServers: { db: { env: { C: '3', D: '4' } } } },
      warnings: [expect.stringContaining('x.env:2: the quote')],
    })
    expect(loadWith('A=1 # one\nB=pa#ss').warnings).toEqual([expect.stringContaining('x.env:2: "#"')])
  })

  it('reads envFile and inputs, and masks them', () => {
    const envFile = write('db.env', '\uFEFF# comment\r\nexport A="s3cr3t"\r\nB=file\r\n\r\n# end')
    const loaded = load({
      inputs: [{ id: 'port', default: '80' }],
      servers: {
        db: { ...db, envFile, env: { B: 'entry' }, args: ['${input:db-pin}', '${input:port}'] },
        web: { endpoints: [{ url: `${url}/\${env:DB_TOKEN}` }] },
      },
    })
    expect(loaded.config.mcpServers.db).toMatchObject({ env: { A: 's3cr3t', B: 'entry' }, args: ['s3cr3t', '80'] })
    expect(JSON.stringify(showConfig(loaded))).not.toContain('s3cr3t')
  })

  it('reads an orchestrator file, where the lowest priority wins and an omitted one ranks last', () => {
    const { config } = load({
      mcp_servers: { c: db, b: { ...db, priority: 1000 }, a: { ...db, priority: 1 } },
      orchestration: { fail_fast: true, log_level: 'WARNING', healthCheck: { interval: 3000 } },
    })
    expect(
      allServersOf(config)
        .toSorted((a, b) => b.priority - a.priority)
        .map(({ name }) => name),
    ).toEqual(['a', 'b', 'c'])
    expect(config).toMatchObject({
      log: { level: 'warn' },
      orchestration: { failFast: { connect: true, gather: true }, healthCheck: { intervalMs: 3000 } },
    })
  })
})

describe('node settings', () => {
  it('does not let an override hide a malformed section', () => {
    expect(() =>
      loadConfigObject({ cluster: 'name:shop' }, { env: { QUORATE_CLUSTER_SECRET: 'x'.repeat(32) } }),
    ).toThrow(/^cluster: expected a map/)
  })

  it('bootstraps a single node that lists itself in join', () => {
    expect(load('cluster: { bootstrapExpect: 1, join: [127.0.0.1:6271] }').config.cluster).toMatchObject({
      bootstrapExpect: 1,
      join: [],
    })
  })

  it('does not decode a UTF-16 secret file, and warns about it', () => {
    const secretFile = write('secret', Buffer.from(`\uFEFF${'x'.repeat(32)}\r\n`, 'utf16le'))
    const { config, warnings } = load({ cluster: { secretFile } })
    expect(config.cluster.secret).toBe(`\uFFFD\uFFFD${'x\0'.repeat(32)}\r\0\n\0`)
    expect(warnings).toContainEqual(expect.stringContaining('is UTF-16'))
  })

  it('shows custom capacity', () => {
    expect(showConfig(load('node: { capacity: { disk: 2KiB } }'))).toContainEqual(
      expect.objectContaining({ key: 'node.capacity.disk', value: 2048 }),
    )
  })
})

it.each([
  [{ timeout: '30' }, 30_000],
  [{ timeout: '60000' }, 60_000],
  [{ timeout: '90s' }, 90_000],
  [{ tool_timeout_sec: '1.5' }, 1500],
  [{ timeout: '30', description: null }, 30_000],
])('reads the quoted timeout of %j', (keys, timeoutMs) => {
  expect(servers({ mcpServers: { db: { ...db, ...keys } } }).db).toMatchObject({ timeoutMs })
})

it("expands a variable in the default of a client's input", () => {
  const inputs = [{ id: 'dir', default: '${env:DIR}/new' }]
  expect(servers({ inputs, servers: { db: { ...db, args: ['${input:dir}'] } } }).db.args).toEqual(['books/new'])
})
