/** From `quorate init` to a colleague's calls, with the real CLI, TLS and the bridge. */
import { type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { runAgainst } from '../../cli/fake-node.ts'
import { waitFor } from '../../wait.ts'
import { roomyAddresses } from '../roomy-addresses.ts'
import { fixture } from '../server-api.ts'
import { spawnCli } from '../built-cli.ts'

const dir = fs.mkdtempSync(path.join(tmpdir(), 'quorate-team-'))
const at = (name: string) => path.join(dir, name)
const read = (name: string) => fs.readFileSync(at(name), 'utf8')
const ids = ['n1', 'n2', 'n3']
const nodes = new Map<string, ChildProcess>()
const adminEnv: Record<string, string> = {}
let urls = ''

const operator = (line: string, ...more: string[]) => runAgainst(urls, [...line.split(' '), ...more], { env: adminEnv })
/** A colleague has a home and no variable. */
const as = (name: string, line: string, env = {}) =>
  runAgainst('', line.split(' '), { env: { QUORATE_URL: undefined, HOME: at(name), ...env } })
const linkFor = async (name: string) => (await operator(`invite ${name} --role client`)).stdout.trim()
const until = (what: string, isDone: () => Promise<unknown>) => waitFor(what, isDone, 90_000, 300)

function start(id: string) {
  nodes.set(id, spawnCli(['start', '--config', at(`${id}/cluster.yaml`)], { stdio: 'ignore' }))
}

async function kill(id: string) {
  const node = nodes.get(id)
  nodes.delete(id)
  if (node?.kill('SIGKILL')) await once(node, 'exit')
}

const hasThreeVoters = async () =>
  JSON.parse((await operator('raft status --json')).stdout || '{}').voters?.length === 3

beforeAll(async () => {
  const port = Number((await roomyAddresses())['http'].split(':')[1])
  urls = [0, 10, 20].map((offset) => `https://127.0.0.1:${port + offset}`).join()
  await operator(`init --port ${port}`, dir)
  Object.assign(adminEnv, { QUORATE_CA_FILE: at('ca.pem'), QUORATE_API_KEY: read('admin.key').trim() })
  for (const id of ids) {
    const file = `${id}/cluster.yaml`
    fs.writeFileSync(at(file), read(file).replace('allowCommands: sandboxed', 'allowCommands: true'))
    start(id)
  }
  for (const url of urls.split(','))
    await until(url, async () => (await operator(`kv put up true --url ${url}`)).code === 0)
  const { command, args } = fixture('echo')
  const { code, stderr } = await operator('server add echo --stateless --replicas 3 --', command, ...args)
  if (code !== 0) throw new Error(stderr)
}, 180_000)

afterAll(async () => {
  await Promise.all(ids.map(kill))
  fs.rmSync(dir, { recursive: true, force: true })
})

it('a link with another pin, or none, sends no secret and is not used up', async () => {
  const link = await linkFor('bob')
  // The pin ends the link if the cluster has only one node, as it does after the restore.
  const withPin = (pin: string) => link.replace(/(?<=\.)[\da-f]{32}(?=\.|$)/, pin)
  const otherPin = await as('bob', `connect ${withPin('0'.repeat(32))}`)
  expect(otherPin).toMatchObject({ code: 6, stderr: expect.stringContaining('lacks the CA that the link pins') })
  expect((await as('bob', `connect ${withPin('')}`)).stderr).toContain('private CA')
  expect((await operator('invite --list')).stdout).toMatch(/bob\s+client\s+pending/)
})

it('a key signs in with "login", and each client is told how to trust the CA', async () => {
  const env = { QUORATE_URL: urls, QUORATE_CA_FILE: at('ca.pem') }
  fs.writeFileSync(at('cy.key'), (await operator('key create cy --role client')).stdout)
  expect((await as('cy', 'client install codex', env)).stderr).toContain('run "quorate login"')
  expect((await as('cy', `login --key-file ${at('cy.key')}`, env)).stderr).toContain('signed in as key:cy')
  expect((await as('cy', 'client install codex', env)).stderr).not.toContain('warning')
  expect((await as('cy', 'client install codex --direct --force', env)).stderr).toMatch(
    /SSL_CERT_FILE=.*codex mcp login/s,
  )
  expect((await as('dan', `client install cursor --url ${urls.split(',')[0]}`)).stderr).toContain(
    "refuse the cluster's private CA",
  )
})

it('the remedy for a leaked key says what it has ended and what stays', async () => {
  const env = { ...adminEnv, QUORATE_API_KEY: (await operator('key create kim --role admin')).stdout.trim() }
  for (const line of ['invite mallory --role admin', 'key create spare --role admin'])
    await as('kim', `${line} --url ${urls}`, env)
  const { stderr } = await operator('key rotate kim --end-grants')
  expect(stderr).toMatch(
    /ended:\s+1 open invitation \(mallory\).*stay.*1 key \(spare\).*audit list --principal key:kim/s,
  )
})

it(
  "a colleague's key works through a rotation, the loss of a node, the loss of a disk, and a restore",
  { timeout: 480_000 },
  async () => {
    await expectCallsOfColleague()
    await expectReturnAndRestore()
  },
)

/** A colleague's client calls a tool after one command, and after a rotation and the loss of a node. */
async function expectCallsOfColleague() {
  const link = await linkFor('ada')
  fs.mkdirSync(at('ada/.cursor'), { recursive: true })
  expect(await as('ada', `connect ${link}`)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('restart Cursor'),
  })
  expect(await as('eve', `connect ${link}`)).toMatchObject({
    code: 6,
    stderr: expect.stringContaining('has been used'),
  })
  expect((await as('ada', `connect ${await linkFor('other')}`)).stderr).toContain('that key would be lost')
  expect((await as('ada', 'connect')).stderr).toContain('already has the entry')
  const old = (await as('ada', 'key print')).stdout.trim()
  expect(read('ada/.cursor/mcp.json')).not.toContain(old)

  const entry = JSON.parse(read('ada/.cursor/mcp.json')).mcpServers.quorate
  const client = new Client({ name: 'editor', version: '1' })
  await client.connect(new StdioClientTransport({ ...entry, env: { ...entry.env, HOME: at('ada') }, stderr: 'ignore' }))
  onTestFinished(() => client.close())
  const calls = () =>
    client.callTool({ name: 'echo__pid' }).then(
      ({ isError }) => !isError,
      () => false,
    )
  await until('the first call', calls)

  expect(await as('ada', 'key rotate')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('the old secret has ended'),
  })
  expect(await calls()).toBe(true)
  expect((await as('ada', `whoami --url ${urls}`, { QUORATE_API_KEY: old })).code).toBe(6)
  const first = ids[urls.split(',').indexOf(entry.args.at(-1).split('/mcp')[0])]
  await kill(first)
  await until('a call without her first node', calls)
  expect((await as('ada', 'whoami')).stdout).toContain('key:ada')
  const files = fs.readdirSync(at('ada/.config/quorate')).filter((name) => name !== 'launch.sh')
  expect(files.sort()).toEqual([expect.stringMatching(/^ca-/), 'logins.json'])
  start(first)
  await until(
    'its return',
    async () => (await operator(`kv put up true --url ${entry.args.at(-1).split('/mcp')[0]}`)).code === 0,
  )
}

/** A node that has lost its disk returns with a token, and a restore needs nothing but the files that it keeps. */
async function expectReturnAndRestore() {
  await kill('n1')
  fs.rmSync(at('n1/data'), { recursive: true })
  await until('the replacement', async () => (await operator('node replace n1')).code === 0)
  await operator('token create --out', at('n1/join.token'))
  const withToken = read('n1/cluster.yaml')
    .replace(/ *bootstrapExpect.*\n/, '')
    .replace(/secretFile.*/, `tokenFile: ${at('n1/join.token')}`)
  fs.writeFileSync(at('n1/cluster.yaml'), withToken)
  start('n1')
  await until('its vote', hasThreeVoters)

  expect(await operator('snapshot save', at('backup'))).toMatchObject({ code: 0 })
  await Promise.all(ids.map(kill))
  for (const name of fs.readdirSync(at('n1/data')))
    if (!['audit', 'cluster.json', 'secrets.json'].includes(name)) fs.rmSync(at(`n1/data/${name}`), { recursive: true })
  expect(await operator('snapshot restore --node-id n1 --data-dir', at('n1/data'), at('backup'))).toMatchObject({
    code: 0,
  })
  start('n1')
  await until("the colleague's key", async () => (await as('ada', 'whoami')).code === 0)
  await until('a write', async () => (await operator('kv put up true')).code === 0)
}
