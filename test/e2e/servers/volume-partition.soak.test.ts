import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { api } from '../../../scripts/lib/workflow-api.ts'
import { Links } from '../../../scripts/partition/links.ts'
import { changeLinks } from '../../../scripts/partition/step-links.ts'
import { waitFor } from '../../wait.ts'

/** Appends a line and returns its position. Two writers would hand out one position twice. */
const append = (id) => `
  const lines = fs.existsSync('log') ? JSON.parse(fs.readFileSync('log', 'utf8')) : []
  lines.push({ id: '${id}', epoch: Number(process.env.QUORATE_PLACEMENT_EPOCH) })
  fs.writeFileSync('log', JSON.stringify(lines))
  fs.writeFileSync('count', String(lines.length))
  return lines.length - 1`

it(
  'loses no acknowledged write, reads nothing stale and has one writer through partitions, a freeze and a kill',
  { timeout: 400_000 },
  async () => {
    const links = new Links(1)
    const log = {
      command: process.execPath,
      args: [path.join(repositoryRoot, 'test/fixtures/volume-server.mjs')],
      cwd: '${QUORATE_VOLUME}',
      volume: true,
      timeoutMs: 5000,
    }
    const cluster = await startLocalCluster({
      nodes: 3,
      servers: { log },
      fronted: (plans) => Promise.all(plans.map(({ id, fronts }) => links.add(id, fronts))),
    })
    const load = new AbortController()
    onTestFinished(async () => {
      load.abort()
      await cluster.stop()
      await links.close()
    })
    const { nodes } = cluster
    const ids = nodes.map(({ id }) => id)
    const run = async (node, code) =>
      (await api(node, 'POST /v1/tools/log__write/call', { arguments: { code } })).result.structuredContent.value
    const acknowledged = new Map()
    const clients = nodes.map(async (node) => {
      for (let count = 0; !load.signal.aborted; count++, await sleep(30)) {
        const id = `${node.id}-${count}`
        await run(node, append(id)).then(
          (position) => acknowledged.set(id, position),
          () => sleep(200),
        )
      }
    })
    const staleReads = []
    const readers = nodes.map(async (node) => {
      const code = `return JSON.parse(fs.readFileSync(dir + '/count', 'utf8'))`
      for (; !load.signal.aborted; await sleep(100)) {
        const atLeast = acknowledged.size
        const answer = await api(node, 'POST /v1/tools/log__read/call', { arguments: { code } }).catch(() => null)
        const count = answer?.result.structuredContent?.value
        if (count < atLeast) staleReads.push({ node: node.id, count, atLeast })
      }
    })
    async function progress() {
      const target = acknowledged.size + 20
      await waitFor('more acknowledged writes', () => acknowledged.size >= target, 90_000)
    }
    const moved = (host) =>
      waitFor(
        `the volume to leave ${host}`,
        async () =>
          (
            await api(
              nodes.find(({ id }) => id !== host),
              'GET /v1/servers/log',
            )
          ).volume.node !== host,
        90_000,
      )
    const partition = async (step, until) => {
      changeLinks(links, step, ids)
      await until()
      links.heal()
    }
    for (const fault of [
      (host) => partition({ verb: 'isolate', node: host }, () => moved(host).then(progress)),
      (host) =>
        partition({ verb: 'cut', ways: { from: ids.filter((id) => id !== host), to: [host], isBothWays: false } }, () =>
          sleep(8000),
        ),
      () => partition({ verb: 'split', sides: ids.map((id) => [id]) }, () => sleep(5000)),
      // The server of a frozen node keeps running after its lease has ended.
      async (host) => {
        const { pid } = cluster.node(host)
        process.kill(pid, 'SIGSTOP')
        await moved(host)
          .then(progress)
          .finally(() => process.kill(pid, 'SIGCONT'))
      },
      async (host) => {
        await cluster.node(host).kill('SIGKILL')
        await moved(host).then(progress)
        await cluster.node(host).restart()
      },
    ]) {
      await progress()
      await fault((await api(cluster.node(await cluster.leader()), 'GET /v1/servers/log')).volume.node)
    }
    await progress()
    load.abort()
    await Promise.all([...clients, ...readers])
    expect(staleReads).toEqual([])

    const lines = await waitFor(
      'the log',
      () => run(nodes[0], `return JSON.parse(fs.readFileSync('log', 'utf8'))`).catch(() => false),
      90_000,
    )
    expect([...acknowledged].filter(([id, position]) => lines[position]?.id !== id)).toEqual([])
    expect(new Set(lines.map(({ id }) => id)).size).toBe(lines.length)
    const epochs = lines.map(({ epoch }) => epoch)
    expect(epochs).toEqual(epochs.toSorted((left, right) => left - right))
    expect(new Set(epochs).size).toBeGreaterThanOrEqual(4)
    expect(links.failures).toEqual([])
  },
)
