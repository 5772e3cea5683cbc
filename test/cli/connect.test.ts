import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { parse as parseToml } from 'smol-toml'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { formatLink } from '../../src/model/cluster/cluster-link.ts'
import { FakeNode, refuse, runAgainst } from './fake-node.ts'

const nodes = [new FakeNode(), new FakeNode(), new FakeNode()]
let urls: string[]
let home: string
const at = (name: string) => path.join(home, name)
const read = (name: string) => fs.readFileSync(at(name), 'utf8')
const answer = (route: string, given) => nodes.forEach((node) => node.answers.set(route, given))
const run = (line: string, env = {}) =>
  runAgainst('', line.split(' ').filter(Boolean), {
    env: { QUORATE_URL: undefined, HOME: home, USERPROFILE: home, ...env },
    stdin: (async function* () {
      yield 'key'
    })(),
  })
const connect = (line = '', env = {}) => run(`connect ${line}`, env)
const join = (flags = '', env = {}) => connect(`${urls[0]} --key-file - ${flags}`, env)
const cursor = '.cursor/mcp.json'
const entries = (file = cursor) => JSON.parse(read(file)).mcpServers
/** By entry, the arguments after the URLs. */
const flags = (found = entries()) =>
  Object.fromEntries(
    Object.entries(found).map(([name, { args }]) => [name, args.slice(args.indexOf('--url') + 2).join(' ')]),
  )
const urlsIn = ({ args }) => args[args.indexOf('--url') + 1].replaceAll('/mcp', '').split(',')

function write(name: string, text: string) {
  fs.mkdirSync(path.dirname(at(name)), { recursive: true })
  fs.writeFileSync(at(name), text)
}

beforeAll(async () => void (urls = await Promise.all(nodes.map((node) => node.open()))))
afterAll(() => Promise.all(nodes.map((node) => node.close())))
beforeEach(() => {
  home = fs.mkdtempSync(path.join(tmpdir(), 'quorate-home-'))
  write(cursor, '{}')
  const rights = { principal: 'key:ada', roles: ['client'], groups: [], tools: ['*'], resources: [], prompts: [] }
  const servers = ['a', 'b', 'c'].map((name) => ({ name, tools: 20 }))
  answer('GET /v1/whoami', { body: rights })
  answer('GET /v1/client-setup', { body: { urls } })
  answer('GET /v1/offer', { body: { servers, groups: [{ name: 'team', servers: ['a'] }] } })
})
afterEach(() => fs.rmSync(home, { recursive: true }))

describe('a choice', () => {
  it('stays until it is changed or cleared, also for a later client', async () => {
    expect((await join()).stderr).toContain('that is 60 tools')
    expect((await connect('--servers a,b')).stderr).toContain('your choice: only the servers a, b')
    await connect('--client claude-code')
    expect((await connect()).stderr).not.toContain('wrote')
    expect([flags(), flags(entries('.claude.json'))]).toEqual([
      { quorate: '--servers a,b' },
      { quorate: '--servers a,b' },
    ])
    await connect('--client cursor --search')
    await connect()
    expect([flags(), flags(entries('.claude.json'))]).toEqual([{ quorate: '--search' }, { quorate: '--servers a,b' }])
    await connect('--all')
    expect([flags(), flags(entries('.claude.json'))]).toEqual([{ quorate: '' }, { quorate: '' }])
  })

  it('of a group replaces the entry for all servers, and nothing else', async () => {
    const mine = '[mcp_servers.quorate-mine]\ncommand = "x"\n'
    write('.codex/config.toml', mine)
    await join('', { XDG_CONFIG_HOME: at('config') })
    const again = (line: string) => connect(line, { XDG_CONFIG_HOME: at('config') })
    const inCodex = () => Object.keys(parseToml(read('.codex/config.toml')).mcp_servers)
    expect(await again('--group team')).toMatchObject({ code: 0 })
    await again('')
    expect([flags(), inCodex()]).toEqual([{ 'quorate-team': '' }, ['quorate-mine', 'quorate-team']])
    await again('--group team --servers b')
    expect(flags()).toEqual({ quorate: '--servers b', 'quorate-team': '' })
    await again('--all')
    expect([flags(), inCodex()]).toEqual([{ quorate: '' }, ['quorate-mine', 'quorate']])
    expect(read('.codex/config.toml')).toContain(mine)
  })

  it('reaches a client later, also after a new sign-in', async () => {
    await join()
    await connect('--group team --no-clients')
    answer('GET /v1/login', { body: {} })
    answer('GET /v1/status', refuse(403, 'denied'))
    expect(await run('login --key-file -')).toMatchObject({ code: 0 })
    await connect()
    expect(flags()).toEqual({ 'quorate-team': '' })
  })

  it.each(['--servers a b', '--servers a b c', '--servers a --servers b'])('can be written as %s', async (line) => {
    await join()
    await connect(line)
    expect(flags().quorate).toBe(`--servers ${line.match(/\b[abc]\b/g).join()}`)
  })

  it.each([
    ['--servers a,d', 3, 'no server "d" is offered to you (you have a, b, c)'],
    ['--servers team', 3, 'try --group team'],
    ['--group other', 3, 'no group "other"'],
    ['--servers a,,b', 2, 'is not the name of a server'],
    ['--all --search', 2, 'cannot be used with'],
  ])('%s changes nothing', async (line, code, message) => {
    await join('--servers c')
    expect(await connect(line)).toMatchObject({ code, stderr: expect.stringContaining(message) })
    await connect()
    expect(flags()).toEqual({ quorate: '--servers c' })
  })

  it('is refused by a node that would ignore it', async () => {
    answer('GET /v1/offer', refuse(404, 'not-found'))
    expect((await join('--search')).stderr).toContain('needs an upgrade')
    expect(read(cursor)).toBe('{}')
    expect(await connect()).toMatchObject({ code: 0 })
  })
})

describe('an existing entry', () => {
  const old = (list: string[], more = {}) => ({
    command: '/opt/homebrew/Cellar/node/22.1.0/bin/node',
    args: ['/old/quorate/dist/cli/main.js', 'stdio', '--url', list.map((url) => `${url}/mcp`).join()],
    ...more,
  })

  it('is repaired, and keeps its settings and its order of nodes', async () => {
    write(cursor, JSON.stringify({ mcpServers: { quorate: old([urls[2], urls[0]], { timeout: 5 }) } }))
    expect(await join()).toMatchObject({ code: 0 })
    const { quorate } = entries()
    expect([fs.existsSync(quorate.command), quorate.timeout]).toEqual([true, 5])
    expect(urlsIn(quorate)).toEqual([urls[2], urls[0], urls[1]])
  })

  it.each([
    ['of another cluster', () => old(['http://127.0.0.1:1'])],
    ['with a key of its own', () => old(urls, { env: { QUORATE_API_KEY: 'k' } })],
    ['of another program', () => old(urls, { args: ['other.js', 'stdio', '--url', `${urls[0]}/mcp`] })],
  ])('%s is neither changed nor removed', async (_, entry) => {
    write(cursor, JSON.stringify({ mcpServers: { quorate: entry() } }))
    expect(await join()).toMatchObject({ code: 1, stderr: expect.stringContaining('--client cursor --force') })
    await connect('--group team')
    expect(entries().quorate).toEqual(entry())
  })
})

it('starts the colleagues of one link at different nodes, and keeps an order once it is saved', async () => {
  const link = formatLink({ urls, token: null, pin: null, isPublic: false })
  const firsts = new Set()
  // All three have been first after 60 draws, except once in ten billion runs.
  for (let count = 0; count < 60 && firsts.size < 3; count += 1) {
    const env = { XDG_CONFIG_HOME: at(`config-${count}`) }
    const orderAfter = async (line: string) =>
      JSON.parse((await connect(`${line} --no-clients --json`, env)).stdout).urls
    const order = await orderAfter(`${link} --key-file -`)
    expect([await orderAfter(link), order.toSorted()]).toEqual([order, urls.toSorted()])
    firsts.add(order[0])
  }
  expect(firsts.size).toBe(3)
  await connect(`${urls[1]} --key-file -`)
  expect(urlsIn(entries().quorate)[0]).toBe(urls[1])
})

it('puts a node that may not vote last', async () => {
  answer('GET /v1/client-setup', { body: { urls, lastResortUrls: [urls[0]] } })
  const link = formatLink({ urls, token: null, pin: null, isPublic: false })
  for (let count = 0; count < 10; count += 1) {
    const env = { XDG_CONFIG_HOME: at(`config-${count}`) }
    expect(JSON.parse((await connect(`${link} --key-file - --no-clients --json`, env)).stdout).urls.at(-1)).toBe(
      urls[0],
    )
  }
})

it('writes both files of VS Code, until VS Code has moved the entry', async () => {
  const { clients } = JSON.parse((await join('--client vscode --json')).stdout)
  expect(clients.map(({ client }) => client)).toEqual(['vscode', 'copilot'])
  expect(entries('.copilot/mcp-config.json').quorate.type).toBe('stdio')
  fs.writeFileSync(clients[0].file, '{}')
  await connect()
  expect(fs.readFileSync(clients[0].file, 'utf8')).toBe('{}')
})

it('looks after a file that --file has named once', async () => {
  await join(`--client claude-desktop --file ${at('elsewhere.json')}`)
  await connect('--servers a')
  expect(flags(entries('elsewhere.json'))).toEqual({ quorate: '--servers a' })
  expect(await connect('--file x.json')).toMatchObject({ code: 2 })
})

it.skipIf(process.platform !== 'linux')('names the command for a Windows client in WSL', async () => {
  const env = { WSL_DISTRO_NAME: 'Debian', PATH: '/mnt/q/Users/Ada L/AppData/Local/Microsoft/WindowsApps' }
  expect((await join('', env)).stderr).toContain(
    "quorate connect --client claude-desktop --file '/mnt/q/Users/Ada L/AppData/Roaming/Claude/claude_desktop_config.json'",
  )
})
