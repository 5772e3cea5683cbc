import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { api, editConfig, fixture, hostsOf } from '../server-api.ts'
import { WriteLoad } from '../write-load.ts'
import { execCli } from '../built-cli.ts'

// n4 joins by token before the first rotation, and n5 after the last. The server "echo" is sealed under the first
// secret.
let cluster: LocalCluster
let n1: LocalNode, n3: LocalNode, n4: LocalNode, n5: LocalNode

const fileOf = (name: string) => path.join(cluster.dir, name)
const logOf = (node: LocalNode) => readFileSync(node.logFile, 'utf8')
const token = async () => (await api(n1, 'POST /tokens', {})).body.token
const rotate = (name: string, ...args: string[]) =>
  execCli(['secret', 'rotate', fileOf(name), ...args, '--url', n1.url])
const untilStates = (wanted: string) =>
  waitFor(wanted, async () => (await api(n1, 'GET /secret')).body.nodes.map(({ state }) => state).join() === wanted)

/** The loss of a voter can cause an election, during which a rotation is refused. */
async function stopN3() {
  await n3.kill('SIGTERM')
  await waitFor('a leader without n3', async () => (await api(n1, 'PUT /kv/stopped', 1)).status < 300)
}

beforeAll(async () => {
  const config = { registry: { allowCommands: true }, node: { drainTimeoutMs: 1000 } }
  cluster = await startLocalCluster({ nodes: 3, joiners: 2, config })
  ;[n1, , n3, n4, n5] = [...cluster.nodes, ...cluster.joiners]
  await n4.join(await token())
  await api(n1, 'POST /servers', { name: 'echo', ...fixture('echo') })
}, 120_000)

afterAll(() => cluster.stop())

it('a cluster rotates its secret three times, and then admits a node', async () => {
  // Rotates under load without closing a link, and stores the secret in one file only.
  const load = new WriteLoad(cluster.nodes, 'load')
  load.start()
  const { stdout } = await rotate('second')
  await load.stop()
  expect(stdout.match(/current/g)).toHaveLength(4)
  expect(load.failures).toEqual([])
  expect(load.acknowledged.size).toBeGreaterThan(0)
  const secret = readFileSync(fileOf('second'), 'utf8').trim()
  for (const node of [...cluster.nodes, n4]) {
    expect(logOf(node)).not.toMatch(new RegExp(`peer-disconnected|${secret}`))
    expect(statSync(path.join(node.dataDir, 'secrets.json')).mode & 0o777).toBe(0o600)
  }
  expect((await api(n1, 'GET /tokens')).body.tokens).toMatchObject([{ status: 'revoked' }])
  await n4.kill('SIGKILL')
  const holders = readdirSync(n4.dataDir, { recursive: true, withFileTypes: true }).filter(
    (entry) => entry.isFile() && readFileSync(path.join(entry.parentPath, entry.name)).includes(secret),
  )
  expect(holders.map(({ name }) => name)).toEqual(['secrets.json'])
  await n4.restart()

  // Waits for a node that is down, which then starts with its original file.
  await stopN3()
  await expect(rotate('third', '--wait-ms', '0')).rejects.toThrow(/still waiting for.*n3/)
  await untilStates('installed,installed,pending,installed')
  expect((await api(n1, 'POST /tokens', {})).status).toBe(409)
  await n3.restart()
  await untilStates('current,current,current,current')
  expect(logOf(n3)).toContain('secret-outdated')

  // Locks out a node that was skipped until it gets the new file.
  await stopN3()
  expect((await rotate('fourth', '--force')).stderr).toContain('start n3 with the new secret file')
  const from = logOf(n3).length
  const started = n3.restart().then(
    () => true,
    () => false,
  )
  await waitFor('a refusal', () => logOf(n3).includes('wrong-secret', from))
  await n3.kill('SIGKILL')
  expect(await started).toBe(false)
  editConfig(n3, (config) => (config.cluster.secretFile = fileOf('fourth')))
  await n3.restart()
  await untilStates('current,current,current,current')
  expect(existsSync(path.join(n3.dataDir, 'secrets.json'))).toBe(false)

  editConfig(n1, (config) => (config.cluster.secretFile = fileOf('fourth')))
  await n1.restart()
  expect(existsSync(path.join(n1.dataDir, 'secrets.json'))).toBe(false)

  // Lets a node join afterwards and open what was sealed before.
  await n5.join(await token())
  expect(await hostsOf(n1, 'echo', 5)).toContain('n5')
  expect((await api(n1, 'POST /secret/rotate', { secret: 'short' })).status).toBe(400)
})
