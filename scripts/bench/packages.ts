/**
 * A fail-over of a package while its registry is off, and what a package adds to a call. Three nodes run the published
 * server-everything in a sandbox. Needs Linux and bubblewrap.
 */
import { readFileSync, realpathSync } from 'node:fs'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { waitFor } from '../../test/wait.ts'
import { startLocalCluster, type LocalNode } from '../lib/local-cluster.ts'
import { LocalRegistry } from '../lib/local-registry.ts'
import { repositoryRoot } from '../lib/node-process.ts'
import { median, printTable } from '../lib/table.ts'
import { api } from '../lib/workflow-api.ts'
import { timed } from './lib/workflow-bed.ts'

type View = { package: { nodes: string[] } | null; replicas: { node: string; status: string }[] }

const { values: flags } = parseArgs({
  options: { rounds: { type: 'string', default: '5' }, calls: { type: 'string', default: '3000' } },
})
const name = '@modelcontextprotocol/server-everything'
const registry = await LocalRegistry.start()
registry.publishInstalled(name)
const modules = realpathSync(path.join(repositoryRoot, 'node_modules'))
const config = { registry: { allowCommands: 'sandboxed', allowPaths: [modules] } }
const cluster = await startLocalCluster({ nodes: 3, config, env: { npm_config_registry: registry.url } })
const first = cluster.node('n1')
const packaged = { command: 'npx', args: ['-y', name], package: true, sandbox: true }

const echo = (node: LocalNode, server: string): Promise<unknown> =>
  api(node, `POST /v1/tools/${server}__echo/call`, { arguments: { message: 'x'.repeat(100) } })
const untilItAnswers = (node: LocalNode, server: string): Promise<unknown> =>
  waitFor(`an answer of ${server}`, () => echo(node, server).catch(() => false), 120_000, 20)

/** Waits until every node could take the server over. */
async function hostOf(server: string): Promise<LocalNode> {
  const probe = async (): Promise<string | false> => {
    const { package: stored, replicas } = await api<View>(first, `GET /v1/servers/${server}`)
    const [replica] = replicas
    return stored?.nodes.length === 3 && replicas.length === 1 && replica?.status === 'ready' && replica.node
  }
  return cluster.node(await waitFor('the package on every node', probe, 300_000, 200))
}

async function failOver(): Promise<{ sinceKillMs: number; sincePlacementMs: number }> {
  const host = await hostOf('everything')
  const survivors = cluster.nodes.filter((node) => node !== host)
  const killedAt = Date.now()
  await host.kill('SIGKILL')
  await untilItAnswers(survivors[0] as LocalNode, 'everything')
  const answeredAt = Date.now()
  const starts = survivors
    .flatMap(({ logFile }) => readFileSync(logFile, 'utf8').split('\n'))
    .filter((line) => line.includes('"replica-starting"'))
    .map((line) => new Date((JSON.parse(line) as { time: string }).time).getTime())
  const placedAt = Math.min(...starts.filter((at) => at > killedAt))
  await host.restart()
  return { sinceKillMs: answeredAt - killedAt, sincePlacementMs: answeredAt - placedAt }
}

/** The same program from a path on the same node takes turns with the package. */
async function callsMs(): Promise<number[]> {
  const host = await hostOf('everything')
  const program = { command: process.execPath, args: [path.join(modules, name, 'dist/index.js')] }
  const placement = { where: { node: host.id } }
  await api(host, 'POST /v1/servers', { name: 'path', ...program, sandbox: { read: [modules] }, placement })
  await untilItAnswers(host, 'path')
  const sides = ['everything', 'path'].map((server) => ({ server, times: [] as number[] }))
  for (let call = 0; call < Number(flags.calls); call += 1)
    for (const { server, times } of call % 2 === 0 ? sides : sides.toReversed())
      times.push(await timed(() => echo(host, server)))
  return sides.map(({ times }) => median(times))
}

try {
  const installMs = await timed(async () => {
    await api(first, 'POST /v1/servers', { name: 'everything', ...packaged, placement: { replicas: 1 } })
    await hostOf('everything')
  })
  await registry.stop()
  const rounds: Awaited<ReturnType<typeof failOver>>[] = []
  while (rounds.length < Number(flags.rounds)) rounds.push(await failOver())
  const [packageMs = 0, pathMs = 0] = await callsMs()
  const spread = (times: number[]): string => `${median(times)}, at most ${Math.max(...times)}`
  printTable(
    ['measure', 'ms', 'target'],
    [
      ['install, until all three nodes have a copy', installMs.toFixed(0), ''],
      ['fail-over, from the placement', spread(rounds.map((each) => each.sincePlacementMs)), '2000'],
      ['fail-over, from the kill', spread(rounds.map((each) => each.sinceKillMs)), ''],
      ['a call of the package', packageMs.toFixed(3), 'the same'],
      ['a call of the same program at a path', pathMs.toFixed(3), ''],
    ],
  )
} finally {
  await cluster.stop()
  await registry.stop()
}
