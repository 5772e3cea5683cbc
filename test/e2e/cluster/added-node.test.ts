import { type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { runAgainst } from '../../cli/fake-node.ts'
import { waitFor } from '../../wait.ts'
import { roomyAddresses } from '../roomy-addresses.ts'
import { fixture } from '../server-api.ts'
import { spawnCli } from '../built-cli.ts'

// A cluster from `quorate init` gets n2 from `init --add-node`, and n3 from a bare token.
const dir = mkdtempSync(path.join(tmpdir(), 'quorate-added-'))
const at = (name: string) => path.join(dir, name)
const read = (name: string) => readFileSync(at(name), 'utf8')
const edit = (name: string, from: string, to: string) => writeFileSync(at(name), read(name).replace(from, to))
const env: Record<string, string> = {}
const children = new Map<string, ChildProcess>()
let port = 0
const urlOf = (index: number) => `https://127.0.0.1:${port + 10 * index}`
const quorate = (line: string, ...more: string[]) => runAgainst(urlOf(0), [...line.split(' '), ...more], { env })
const json = async (line: string) => JSON.parse((await quorate(`${line} --json`)).stdout || 'null')
const until = (what: string, isDone: () => Promise<unknown>) => waitFor(what, isDone, 60_000, 250)
const warnings = async (): Promise<string> => (await json('status')).warnings.join('\n')

function start(id: string, args = ['--config', at(`${id}/cluster.yaml`)]) {
  children.set(id, spawnCli(['start', ...args], { cwd: dir, stdio: 'ignore' }))
}

async function stop(id: string) {
  const child = children.get(id)
  children.delete(id)
  if (child?.kill('SIGKILL')) await once(child, 'exit')
}

beforeAll(async () => {
  port = Number((await roomyAddresses())['http'].split(':')[1])
  await quorate(`init --hosts 127.0.0.1 --port ${port}`, dir)
  Object.assign(env, { QUORATE_CA_FILE: at('ca.pem'), QUORATE_API_KEY: read('admin.key').trim() })
  edit('n1/cluster.yaml', 'allowCommands: sandboxed', 'allowCommands: true')
  start('n1')
  await until('n1', async () => (await quorate('kv put started true')).code === 0)
})

afterAll(async () => {
  await Promise.all([...children.keys()].map(stop))
  rmSync(dir, { recursive: true, force: true })
})

it('a cluster from "init" grows, and explains what differs between its nodes', async () => {
  await expectAddedNode()
  await expectWarningOfBareNode()
  await expectReasonsForRefusal()
  await expectStateOfUnknownTool()
  await expectReloads()
  await expectSecretNamed()
  await expectWarningOfDrain()
  await expectStatusCheck()
})

/** An added node serves HTTPS under the same CA, and hosts a registered command. */
async function expectAddedNode() {
  expect(await quorate('init --add-node 127.0.0.1', dir)).toMatchObject({ code: 0 })
  start('n2')
  await until('autopilot on n2', async () => (await json(`status --url ${urlOf(1)}`))?.autopilot?.voterTarget === 1)
  const { command, args } = fixture('echo')
  expect(await quorate('server add echo --where node=n2 --', command, ...args)).toMatchObject({ code: 0 })
  await until('the server', async () => (await quorate(`tool call echo__pid --url ${urlOf(1)}`)).code === 0)
  expect(await warnings()).toBe('')
}

/** `status` warns of a node that joined without a certificate or settings. */
async function expectWarningOfBareNode() {
  expect((await quorate('token create --out', at('n3.token'))).stderr).toContain('init DIR --add-node HOST')
  const listen = ['http', 'peer', 'raft'].flatMap((name, index) => [
    `--listen-${name}`,
    `127.0.0.1:${port + 20 + index}`,
  ])
  start('n3', [
    ...`--node-id n3 --data-dir n3 --token-file n3.token --join 127.0.0.1:${port + 1}`.split(' '),
    ...listen,
  ])
  await until('the warning', async () =>
    (await warnings()).includes('TLS differs between nodes: enabled on n1, n2; disabled on n3'),
  )
  expect(await warnings()).toContain('registry.allowCommands differs between nodes: true on n1, n2; false on n3')
}

/** Says why a node refuses a server, or cannot run it. */
async function expectReasonsForRefusal() {
  const refused = await quorate(`server add other --url http://127.0.0.1:${port + 20} -- node`)
  expect(refused.stderr).toMatch(/needs registry.allowCommands.*restart the node with "quorate start --config FILE"/)
  const outside = await quorate('server add other --read /usr -- node')
  expect(outside.stderr).toContain(`set it in ${at('n1/cluster.yaml')} and in the files of the other nodes`)
  expect((await quorate('server add other -e X=${API_TOKEN} -- node')).stderr).toMatch(
    /not from your shell.*"quorate credential set api-token" and write \$\{credential:api-token\}/,
  )

  await quorate('server add big --no-wait --set placement.resources.gpu=1 -- node')
  await until('every reason', async () =>
    (await json('server show big')).ineligible[2]?.reason.includes('allowCommands'),
  )
  expect((await quorate('server show big')).stdout).toContain('ineligible.n1\tnot enough free gpu\n')
  expect((await json('server show echo')).ineligible.map(({ node }) => node)).toEqual(['n1', 'n3'])
}

/** Names the server's state when its tool is unknown, to callers who may use that server. */
async function expectStateOfUnknownTool() {
  const pending = '(server "big" is pending: no node runs it; see "quorate server show big")'
  const overMcp = async (key: string) => {
    const client = new Client({ name: 'test', version: '1' })
    onTestFinished(() => client.close())
    const bridge = { command: process.execPath, args: [builtCli, 'stdio', '--url', urlOf(0)] }
    await client.connect(
      new StdioClientTransport({ ...bridge, env: { ...env, QUORATE_API_KEY: key }, stderr: 'ignore' }),
    )
    return client.callTool({ name: 'big__run' }).catch(String)
  }
  expect(await quorate('tool call big__run')).toMatchObject({ code: 3, stderr: expect.stringContaining(pending) })
  expect(await overMcp((await json('key create agent --role client')).key)).toContain(pending)
  expect(await overMcp((await json('key create watcher --role viewer')).key)).toMatch(/Unknown tool: big__run$/)
  await quorate('server disable big')
  expect((await quorate('tool show big__run')).stderr).toContain('server "big" is disabled')
}

/** `config reload` names its node, and --all reaches every node despite a failure. */
async function expectReloads() {
  const one = await quorate(`config reload --url ${urlOf(0)},${urlOf(1)}`)
  expect(one.stderr).toMatch(/on n1; nothing has changed\nonly n1 has reloaded.*config reload --all/)

  edit('n1/cluster.yaml', 'registry:', 'registry:\n  allowEnv: 7 [')
  edit('n2/cluster.yaml', 'registry:', 'registry:\n  allowEnv: [TOKEN]')
  const failed = await quorate('config reload --all')
  expect(failed).toMatchObject({ code: 2, stdout: 'n2.settings\tregistry.allowEnv\n' })
  expect(failed.stderr).toMatch(
    /no configuration file to reload on n3\nerror: the reload failed on 1 of 3 nodes:\n {2}n1: /,
  )
  await until('the difference', async () =>
    (await warnings()).includes('allowEnv differs between nodes: [] on n1, n3; [TOKEN] on n2'),
  )

  edit('n1/cluster.yaml', '7 [', '[TOKEN]')
  expect(await json('config reload --all')).toMatchObject({
    nodes: [
      { node: 'n1', settings: ['registry.allowEnv'] },
      { node: 'n2', settings: [] },
    ],
    skipped: ['n3'],
    failures: [],
  })
  expect(await quorate('config reload --node n9')).toMatchObject({ code: 3 })
}

/** After a rotation, status and the snapshot commands name the secret that a restore needs. */
async function expectSecretNamed() {
  expect(await quorate('secret rotate', at('new-secret'))).toMatchObject({ code: 0 })
  const { secretId } = await json('secret status')
  await until('the warning', async () =>
    (await warnings()).includes('the configuration of n1, n2 still has the cluster secret'),
  )
  expect(await warnings()).toContain(secretId)

  await quorate('snapshot save', at('backup'))
  expect((await quorate('snapshot inspect', at('backup'))).stdout).toContain(`secretIds\t${secretId}\n`)
  const restore = ['--node-id', 'n1', '--data-dir', at('restored'), '--secret-file', at('n1/secret')]
  const refused = await quorate('snapshot restore', at('backup'), ...restore)
  expect(refused).toMatchObject({ code: 6, stderr: expect.stringContaining(`fingerprint ${secretId}`) })
  expect(await quorate('snapshot inspect', at('backup'), '--secret-file', at('new-secret'))).toMatchObject({
    code: 0,
  })

  for (const node of ['n1', 'n2']) copyFileSync(at('new-secret'), at(`${node}/secret`))
  await until('the warning to end', async () => !(await warnings()).includes('rotation'))
}

/** A drain warns that a server which can run nowhere else becomes unavailable. */
async function expectWarningOfDrain() {
  expect((await quorate('node drain n2 --no-wait')).stderr).toMatch(/^warning: server echo becomes unavailable: .*n2/m)
}

/** `status --check` fails only without a leader. */
async function expectStatusCheck() {
  expect(await quorate('status --check')).toMatchObject({ code: 0 })
  await Promise.all([stop('n1'), stop('n3')])
  await until('exit code 4', async () =>
    (await quorate(`status --check --url ${urlOf(1)}`)).stderr.includes('no leader'),
  )
  expect(await quorate(`status --check --url ${urlOf(1)}`)).toMatchObject({ code: 4 })
  expect(await quorate(`status --url ${urlOf(1)}`)).toMatchObject({ code: 0 })
}
