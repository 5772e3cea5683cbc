import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import * as fc from 'fast-check'
import { parse as parseJsonc } from 'jsonc-parser'
import { parse as parseToml, stringify as stringifyToml } from 'smol-toml'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest'
import { bridgeCommand } from '../../src/cli/client-install/bridge-command.ts'
import { clients } from '../../src/cli/client-install/clients.ts'
import { jsonFile } from '../../src/cli/client-install/json-file.ts'
import { tomlFile } from '../../src/cli/client-install/toml-file.ts'
import { loadDevBase } from '../../src/config/dev-recipe.ts'
import { createAuthority } from '../../src/features/security/tls/authority.ts'
import { FakeNode, refuse, runAgainst } from './fake-node.ts'

const node = new FakeNode()
let [url, home] = ['', '']
const at = (name: string) => path.join(home, name)
const read = (name: string) => fs.readFileSync(at(name), 'utf8')
const modeOf = (name: string) => fs.statSync(at(name)).mode & 0o777
const install = (line: string, env = {}, stdin = '') =>
  runAgainst(url, ['client', 'install', ...line.split(' ')], {
    env: { HOME: home, USERPROFILE: home, ...env },
    stdin: (async function* () {
      yield stdin
    })(),
  })
const entryOf = async (line: string, env = {}) => JSON.parse((await install(`${line} --json`, env)).stdout).entry

function write(name: string, content: string | Buffer) {
  fs.mkdirSync(path.dirname(at(name)), { recursive: true })
  fs.writeFileSync(at(name), content)
}

beforeAll(async () => void (url = await node.open()))
afterAll(() => node.close())
beforeEach(() => {
  home = fs.mkdtempSync(path.join(tmpdir(), 'quorate-home-'))
  node.answers.set('GET /v1/tools', { body: { tools: [] } })
  node.answers.set('GET /v1/offer', { body: { servers: [], groups: [] } })
  node.answers.set('GET /v1/whoami', {
    body: { principal: null, groups: [], tools: ['*'], resources: ['*'], prompts: ['*'] },
  })
  node.answers.set('GET /mcp', refuse(401, 'unauthenticated'))
  node.answers.set('GET /v1/status', { body: {} })
  node.answers.set('GET /v1/groups', { body: { groups: [{ name: 'support' }] } })
})
afterEach(() => {
  vi.restoreAllMocks()
  fs.rmSync(home, { recursive: true })
})

const [cursor, codex] = ['.cursor/mcp.json', '.codex/config.toml']
const settings = process.platform === 'darwin' ? 'Library/Application Support' : '.config'
const bridge = (urls: string) => {
  const [command, ...args] = bridgeCommand({ HOME: home }).words
  return { command, args: [...args, 'stdio', '--url', urls] }
}

it.each([
  ['claude-code', '.claude.json', 'mcpServers', () => ({ type: 'http', url: `${url}/mcp` })],
  ['claude-desktop', `${settings}/Claude/claude_desktop_config.json`, 'mcpServers', () => bridge(`${url}/mcp`)],
  ['cursor', cursor, 'mcpServers', () => ({ url: `${url}/mcp` })],
  ['vscode', `${settings}/Code/User/mcp.json`, 'servers', () => ({ type: 'http', url: `${url}/mcp` })],
  ['codex', codex, 'mcp_servers', () => ({ url: `${url}/mcp` })],
  ['gemini', '.gemini/settings.json', 'mcpServers', () => ({ httpUrl: `${url}/mcp` })],
  ['opencode', '.config/opencode/opencode.json', 'mcp', () => ({ type: 'remote', url: `${url}/mcp` })],
  ['windsurf', '.codeium/windsurf/mcp_config.json', 'mcpServers', () => ({ serverUrl: `${url}/mcp` })],
  ['copilot', '.copilot/mcp-config.json', 'mcpServers', () => ({ type: 'http', url: `${url}/mcp` })],
  ['antigravity', '.gemini/config/mcp_config.json', 'mcpServers', () => ({ serverUrl: `${url}/mcp` })],
  ['devin', '.config/devin/mcp_config.json', 'mcpServers', () => ({ url: `${url}/mcp` })],
  ['zed', '.config/zed/settings.json', 'context_servers', () => ({ url: `${url}/mcp` })],
])('creates the file of %s, and a repeat changes nothing', async (client, file, section, entry) => {
  expect(await install(client)).toMatchObject({ code: 0, stderr: expect.not.stringContaining('warning') })
  const text = read(file)
  expect((client === 'codex' ? parseToml : JSON.parse)(text)).toEqual({ [section]: { quorate: entry() } })
  expect(await install(client)).toMatchObject({ code: 0, stderr: expect.stringContaining('already has the entry') })
  expect(read(file)).toBe(text)
})

it('finds the files on other platforms and in configured directories', () => {
  const fileOf = (client, platform, env = {}) => path.relative(home, clients[client].userFile({ platform, home, env }))
  expect(fileOf('vscode', 'darwin')).toBe('Library/Application Support/Code/User/mcp.json')
  expect(fileOf('vscode', 'linux', { XDG_CONFIG_HOME: at('xdg') })).toBe('xdg/Code/User/mcp.json')
  expect(fileOf('codex', 'linux', { CODEX_HOME: at('c') })).toBe('c/config.toml')
  expect(fileOf('claude-code', 'linux', { CLAUDE_CONFIG_DIR: at('c') })).toBe('c/.claude.json')
  expect(fileOf('claude-desktop', 'win32', { APPDATA: at('r') })).toBe('r/Claude/claude_desktop_config.json')
  const packaged = 'AppData/Local/Packages/Claude_x/LocalCache/Roaming/Claude/claude_desktop_config.json'
  write(packaged, '{}')
  expect(fileOf('claude-desktop', 'win32')).toBe(packaged)
})

it('writes the file of a project, for a group', async () => {
  vi.spyOn(process, 'cwd').mockReturnValue(at('project'))
  await install('vscode --project --group support')
  expect(JSON.parse(read('project/.vscode/mcp.json')).servers['quorate-support'].url).toBe(`${url}/mcp/group/support`)
})

it('puts a choice into the URL, and warns of a server that is not offered', async () => {
  node.answers.set('GET /v1/offer', { body: { servers: [{ name: 'a' }] } })
  expect((await install('cursor --servers a,b --search')).stderr).toContain('no server "b"')
  expect(JSON.parse(read(cursor)).mcpServers.quorate).toEqual({ url: `${url}/mcp?servers=a,b&discovery=search` })
})

it('refuses a mistyped group, unless it is forced', async () => {
  expect(await install('cursor --group suport')).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/group "suport" not found.*did you mean support\?/),
  })
  expect(fs.existsSync(at(cursor))).toBe(false)
  expect((await install('cursor --group suport --force')).stderr).toContain('group "suport" does not exist yet')
  expect(read(cursor)).toContain('/mcp/group/suport')
  expect(await install('cursor --group support')).toMatchObject({
    code: 0,
    stderr: expect.not.stringContaining('warn'),
  })
})

it.each([refuse(403, 'denied'), refuse(404, 'not-found')])('warns if it cannot list the groups: %#', async (answer) => {
  node.answers.set('GET /v1/groups', answer)
  expect(await install('cursor --group sales')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('warning: cannot check that group "sales" exists'),
  })
  expect(read(cursor)).toContain('/mcp/group/sales')
})

/** Whether `after` is `before` with one piece of text inserted. */
function isInsertion(before: string, after: string) {
  const differs = before.split('').findIndex((character, index) => character !== after[index])
  return differs === -1 || after.endsWith(before.slice(differs))
}

describe('the rest of the file', () => {
  it.each([
    [
      'comments and trailing commas',
      '// mine\n{\n  "mcpServers": { // own\n    "a": { "command": "a" }, // last\n  },\n}\n',
    ],
    ['a byte order mark, CRLF and tabs', '\uFEFF{\r\n\t"mcpServers": {\r\n\t\t"a": {}\r\n\t}\r\n}'],
    ['one line with large numbers', '{"id":12345678901234567890,"x":1.0,"mcpServers":{"a":{"args":["\\u00e9"]}}}'],
    ['servers of a project only', '{\n  "projects": { "/p": { "mcpServers": { "quorate": {} } } }\n}'],
    ['a repeated section', '{ "mcpServers": { "a": {} }, "mcpServers": {} }'],
    ['only a comment', '// nothing yet'],
    ['nothing', ''],
  ])('keeps every byte of JSON with %s', async (_, before) => {
    write(cursor, before)
    expect(await install('cursor')).toMatchObject({ code: 0 })
    expect(isInsertion(before, read(cursor))).toBe(true)
    expect(parseJsonc(read(cursor).replace('\uFEFF', '')).mcpServers.quorate).toEqual({ url: `${url}/mcp` })
    expect(read(cursor)).not.toMatch(before.includes('\r') ? /[^\r]\n/ : /\r/)
  })

  it('keeps strict JSON strict, whatever it holds', async () => {
    const object = fc.dictionary(fc.string(), fc.jsonValue({ maxDepth: 2 }))
    const property = fc.property(object, object, fc.nat(4), (rest, servers, indent) => {
      const before = JSON.stringify({ ...rest, servers }, null, indent)
      const after = jsonFile.withEntry(before, { path: ['servers', 'quorate'], entry: { url: 'u' }, eol: '\n' })
      const expected = JSON.parse(before)
      expected.servers.quorate = { url: 'u' }
      expect(JSON.parse(after)).toEqual(expected)
    })
    await fc.assert(property)
  })

  it('replaces a different entry only with --force', async () => {
    const around = (entry: string) => `{ "mcpServers": { /* a */ "a": {}, "quorate": ${entry}, "z": {} } }`
    write(cursor, around('{ "url": "old" }'))
    expect(await install('cursor')).toMatchObject({ code: 1, stderr: expect.stringContaining('--force') })
    expect(read(cursor)).toContain('"old"')
    await install('cursor --force')
    expect(read(cursor)).toBe(around(`{ "url": "${url}/mcp" }`))
  })

  it('appends to TOML, and replaces a table with its subtables', async () => {
    const head = '# Mine\nmodel = "m"\nsince = 2026-01-01\nlist = [\n  ["a"]\n]\n\n'
    const tail = '\n# Other\n[mcp_servers.quorate2] # kept\ncommand = "b"'
    write(codex, head + tail)
    await install('codex')
    expect(read(codex)).toBe(`${head}${tail}\n\n[mcp_servers.quorate]\nurl = "${url}/mcp"\n`)
    write(codex, `${head}[ mcp_servers."quorate" ]\ncommand = "old"\n[mcp_servers.quorate.env]\nA = "1"\n${tail}`)
    await install('codex --force')
    expect(read(codex)).toBe(`${head}[ mcp_servers."quorate" ]\nurl = "${url}/mcp"\n${tail}`)
  })

  it.each([
    ['cursor', cursor, '{\n"mcpServers": {"a": "secret" ', 'line 2 is not valid JSON'],
    ['cursor', cursor, '[]', 'does not hold an object'],
    ['cursor', cursor, '{"mcpServers": []}', 'mcpServers is not an object'],
    ['cursor', cursor, Buffer.from('\uFEFF{}', 'utf16le'), 'not UTF-8'],
    ['codex', codex, 'key = secret', 'line 1 is not valid TOML'],
    ['codex', codex, 'mcp_servers = { a = { command = "a" } }', 'cannot be edited safely'],
    ['codex', codex, 'note = """\n[mcp_servers.quorate]\n"""', 'cannot be edited safely'],
  ])('leaves a file alone that it cannot edit: %s %s %s', async (client, file, content, message) => {
    write(file, content)
    const { code, stderr } = await install(`${client} --force`)
    expect([code, stderr.includes('secret'), stderr]).toEqual([2, false, expect.stringContaining(message)])
    expect(fs.readFileSync(at(file))).toEqual(Buffer.from(content))
    expect(fs.readdirSync(path.dirname(at(file)))).toHaveLength(1)
  })

  it('keeps a symbolic link and the mode', async () => {
    write('dotfiles/claude.json', '{}')
    fs.chmodSync(at('dotfiles/claude.json'), 0o640)
    fs.symlinkSync('dotfiles/claude.json', at('.claude.json'))
    await install('claude-code')
    expect(fs.lstatSync(at('.claude.json')).isSymbolicLink()).toBe(true)
    expect([modeOf('dotfiles/claude.json'), read('dotfiles/claude.json')]).toEqual([
      0o640,
      expect.stringContaining(url),
    ])
  })

  it('writes nothing with --dry-run, and hides the key', async () => {
    const { stdout } = await install('codex --dry-run --key-file -', {}, 'the-key')
    expect(parseToml(stdout)).toMatchObject({
      mcp_servers: { quorate: { http_headers: { Authorization: 'Bearer [redacted]' } } },
    })
    expect(fs.readdirSync(home)).toEqual([])
  })
})

describe('an existing entry', () => {
  it('keeps the settings and comments of TOML when it gets a new key, and is backed up', async () => {
    const settings = '# slow\ntool_timeout_sec = 120\ndisabled_tools = [\n  "pay", # risky\n]\n'
    const approval = '\n[mcp_servers.quorate.tools.refund]\napproval_mode = "prompt"\n'
    const head = `[mcp_servers.quorate]\nurl = "${url}/mcp"\n`
    const before = `${head}http_headers = { Authorization = "Bearer old", X-Team = "a" }\n${settings}${approval}`
    write(codex, before)
    const { stderr } = await install('codex --force --key-file -', {}, 'new')
    expect(read(codex)).toContain(head + settings + approval)
    expect(parseToml(read(codex)).mcp_servers.quorate.http_headers).toEqual({
      Authorization: 'Bearer new',
      'X-Team': 'a',
    })
    expect(stderr).toContain(`the previous file is in ${at(codex)}.quorate-1.bak`)
    await install('codex --force --key-file -', {}, 'newer')
    expect([read(`${codex}.quorate-1.bak`), modeOf(`${codex}.quorate-2.bak`)]).toEqual([before, 0o600])
  })

  it('changes only the key in JSON, and needs no --force for settings of its own', async () => {
    const withKey = (key) =>
      `{ "mcpServers": { "quorate": {\n  "url": "${url}/mcp", // ours\n  "timeout": 1e3,\n  "headers": { /* team */ "X-Team": "a", "Authorization": "Bearer ${key}" } } } }`
    write(cursor, withKey('old'))
    expect((await install('cursor --key-file -', {}, 'old')).stderr).toContain('already has the entry')
    await install('cursor --force --key-file -', {}, 'new')
    expect(read(cursor)).toBe(withKey('new'))
  })

  it('loses only what belongs to its old transport, and says so', async () => {
    write(
      cursor,
      '{"mcpServers": {"quorate": {\n  "disabled": true, // for now\n  "url": "old",\n  "headers": {"X-Team": "a"}\n}}}',
    )
    expect((await install('cursor --force --bridge')).stderr).toContain('old connection or key: url, headers')
    expect(parseJsonc(read(cursor)).mcpServers.quorate).toEqual({ disabled: true, ...bridge(`${url}/mcp`) })
    expect(read(cursor)).toContain('// for now\n')
  })

  it('is changed into any other entry, in either format', async () => {
    const value = fc.oneof(fc.string(), fc.array(fc.string()), fc.dictionary(fc.constantFrom('a', 'b'), fc.string()))
    const entry = fc.dictionary(fc.constantFrom('url', 'env', 'args', 'x y'), value, { minKeys: 1 })
    const property = fc.property(entry, entry, fc.nat(2), (old, next, indent) => {
      const edit = { path: ['s', 'q'], entry: next, eol: '\n' }
      const [before, after] = [old, next].map((q) => ({ s: { q, other: { a: 'b' } } }))
      expect(JSON.parse(jsonFile.withEntry(JSON.stringify(before, null, indent), edit))).toEqual(after)
      expect(parseToml(tomlFile.withEntry(stringifyToml(before), edit))).toEqual(after)
    })
    await fc.assert(property, { numRuns: 300 })
  })

  it('stays in the layout and the file that opencode already uses', async () => {
    const file = '.config/opencode/opencode.jsonc'
    write(file, '{ "mcp": { "servers": {} } }')
    await install('opencode --bridge', { QUORATE_API_KEY: 'k' })
    expect(JSON.parse(read(file)).mcp.servers.quorate).toEqual({
      type: 'local',
      command: [bridge('').command, ...bridge(`${url}/mcp`).args],
      environment: { QUORATE_API_KEY: '{env:QUORATE_API_KEY}' },
    })
  })
})

describe('further steps', () => {
  it.each([
    ['codex --project', {}, 'trust the project'],
    ['vscode', { QUORATE_API_KEY: 'k' }, 'if VS Code gets 401, use --key-file'],
    ['gemini', {}, '"antigravity" in place of "gemini"'],
    ['zed', { QUORATE_API_KEY: 'k' }, 'Zed cannot read QUORATE_API_KEY'],
    ['claude-desktop', { WSL_DISTRO_NAME: 'Debian' }, '--file /mnt/c/'],
  ])('are named for %s', async (line, env, step) => {
    vi.spyOn(process, 'cwd').mockReturnValue(at('project'))
    expect((await install(line, env)).stderr).toContain(step)
  })

  it('include the sign-in if the cluster offers one', async () => {
    node.answers.set('GET /v1/tools', refuse(401, 'unauthenticated'))
    node.answers.set('GET /mcp', {
      status: 401,
      body: {},
      headers: { 'www-authenticate': 'Bearer resource_metadata="x"' },
    })
    const { stderr } = await install('codex')
    expect(stderr).toContain('next, in Codex: run "codex mcp login quorate"')
    expect(stderr).not.toContain('warning')
  })

  it('are unnecessary for a Windows client, which starts the bridge through wsl.exe', async () => {
    const { command, args } = bridge(`${url}/mcp`)
    expect(
      await entryOf('claude-desktop --dry-run --file /mnt/c/Users/a/c.json', { WSL_DISTRO_NAME: 'Debian' }),
    ).toEqual({
      command: 'wsl.exe',
      args: ['--distribution', 'Debian', '--exec', command, ...args],
      env: { WSLENV: 'QUORATE_API_KEY:QUORATE_CA_FILE' },
    })
    const env = { WSL_DISTRO_NAME: 'Debian', XDG_CONFIG_HOME: at('xdg') }
    expect((await entryOf('zed --bridge --dry-run --file /mnt/c/z.json', env)).env.WSLENV).toMatch(/:XDG_CONFIG_HOME$/)
  })
})

describe('keys and certificates', () => {
  const admin = { QUORATE_API_KEY: 'admin-key' }

  it("refers to the shell's key in each client's syntax, and never copies it", async () => {
    expect((await entryOf('claude-code', admin)).headers).toEqual({ Authorization: 'Bearer ${QUORATE_API_KEY}' })
    for (const client of ['cursor', 'vscode'])
      expect((await entryOf(client, admin)).headers).toEqual({ Authorization: 'Bearer ${env:QUORATE_API_KEY}' })
    expect(await entryOf('codex', admin)).toEqual({ url: `${url}/mcp`, bearer_token_env_var: 'QUORATE_API_KEY' })
    expect(await install('claude-desktop', admin)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('--key-file -'),
    })
  })

  it('stores a given key, makes the file private and tries that key', async () => {
    write(cursor, '{}')
    await install('cursor --key-file -', admin, 'own-key\n')
    expect(JSON.parse(read(cursor)).mcpServers.quorate.headers).toEqual({ Authorization: 'Bearer own-key' })
    expect([modeOf(cursor), node.seen.at(-1)?.headers.authorization]).toEqual([0o600, 'Bearer own-key'])
    expect(await install('cursor --key-file - --force')).toMatchObject({ code: 2 })
    expect(await install('cursor --key-file - --project', {}, 'own-key')).toMatchObject({ code: 2 })
  })

  it('warns if the key is restricted to another group than the entry names', async () => {
    const rights = { principal: 'key:agent', groups: ['support'], tools: [], resources: [], prompts: [] }
    node.answers.set('GET /v1/whoami', { body: rights })
    const stderrOf = async (line) => (await install(`${line} --key-file -`, {}, 'own-key')).stderr
    expect(await stderrOf('cursor')).toContain('repeat this with --group support')
    expect(await stderrOf('cursor --group support')).not.toContain('warning')
    expect((await install('zed --group support', admin)).stderr).toContain('zed --group support --key-file -')
  })

  it('warns if the cluster wants a key', async () => {
    node.answers.set('GET /v1/tools', refuse(401, 'unauthenticated'))
    expect((await install('cursor')).stderr).toContain('warning: the cluster requires authentication')
  })

  it('uses the stdio bridge for several nodes or a private CA', async () => {
    expect(await entryOf(`cursor --dry-run --url ${url},${url}/b`)).toEqual(bridge(`${url}/mcp,${url}/b/mcp`))
    write('ca.pem', (await createAuthority('test', Date.now())).cert)
    expect(await entryOf('codex --dry-run --url https://n1.test', { ...admin, QUORATE_CA_FILE: at('ca.pem') })).toEqual(
      {
        ...bridge('https://n1.test/mcp'),
        env: { QUORATE_CA_FILE: at('ca.pem') },
        env_vars: ['QUORATE_API_KEY'],
      },
    )
  })
})

it.each([
  ['', 'My Notes, sql'],
  [' --servers sql', 'sql'],
  [' --group support', 'My Notes'],
  [' --search', undefined],
])('names the servers whose tools the client would see twice, with "%s"', async (flags, expected) => {
  const servers = ['My-Notes', 'sql', 'off'].map((name) => ({ name, tools: 1 }))
  const groups = [{ name: 'support', discovery: 'list', servers: ['My-Notes'] }]
  node.answers.set('GET /v1/offer', { body: { servers, groups } })
  const entry = { command: 'node' }
  const mcpServers = { 'My Notes': entry, sql: entry, own: entry, off: { ...entry, disabled: true } }
  write(cursor, JSON.stringify({ mcpServers }))
  const { code, stderr } = await install(`cursor${flags}`)
  expect([code, /both have (.*), so the client will see those tools twice/.exec(stderr)?.[1]]).toEqual([0, expected])
})

it.each(Object.keys(clients))('writes entries for %s that "dev" does not take for servers', async (client) => {
  const baseFile = at(`client.${clients[client].format}`)
  for (const flags of ['', ' --name renamed', ' --name bridged --bridge', ' --group support'])
    expect(await install(`${client} --file ${baseFile}${flags}`)).toMatchObject({ code: 0 })
  const serversAt = (address: string): string[] =>
    Object.keys(
      loadDevBase({ baseFile, count: 1, dataDir: `${baseFile}.data` }, { QUORATE_LISTEN_HTTP: address }).base.config
        .mcpServers,
    )
  expect(serversAt(new URL(url).host)).toEqual([])
  // Another cluster may be a server, under any name but the reserved one.
  expect(serversAt('127.0.0.1:1').sort()).toEqual(['bridged', 'quorate-support', 'renamed'])
})
