/** The `update` part of `bench -- routing`: counts the calls that fail while a server's definition changes. */
import { waitFor } from '../../../test/wait.ts'
import type { LocalCluster } from '../../lib/local-cluster.ts'
import { quantile } from '../../lib/table.ts'
import { callTool, untilHealthy, type UnreliableServers } from '../../lib/unreliable-servers.ts'

type Row = [measure: string, result: string, target: string]
type Load = (goesOn: () => boolean, call: (index: number) => Promise<void>) => Promise<void>
type Shown = { updating: boolean; rollout: { status: string } }

export async function updatesUnderLoad(cluster: LocalCluster, fixtures: UnreliableServers, load: Load): Promise<Row[]> {
  const { url } = cluster.node('n1')
  const request = async (method: string, path: string, body?: object): Promise<Shown> => {
    const response = await fetch(`${url}/v1/servers${path}`, { method, ...(body && { body: JSON.stringify(body) }) })
    if (!response.ok) throw new Error(await response.text())
    return (await response.json()) as Shown
  }
  const rows: Row[] = []
  for (const [name, replicas, exclusive] of [
    ['two', 2, false],
    ['exclusive', 1, true],
  ] as const) {
    await request('POST', '', { name, ...fixtures.stdio(), placement: { replicas, exclusive } })
    for (const node of cluster.nodes) await untilHealthy(node, name, replicas)
    for (const [kind, patch] of [
      ['good', { env: { VERSION: '2' } }],
      ['bad', { command: 'no-such-program' }],
    ] as const) {
      const durations: number[] = []
      const run = { isOver: false, failed: 0 }
      const calls = load(
        () => !run.isOver,
        async (index) => {
          const startedAt = performance.now()
          const { status } = await callTool(cluster.node(`n${1 + (index % 3)}`), `${name}__write`, { ms: 5 })
          durations.push(performance.now() - startedAt)
          if (status !== 200) run.failed += 1
        },
      )
      await request('PATCH', `/${name}`, patch)
      const ended = async (): Promise<Shown | false> => {
        const shown = await request('GET', `/${name}`)
        return !shown.updating && shown
      }
      const { rollout } = await waitFor('the rollout', ended, 120_000).finally(() => (run.isOver = true))
      await calls
      const measure = `${kind} update, ${exclusive ? 'exclusive' : `${replicas} replicas`} (${rollout.status}): failed calls`
      rows.push([
        measure,
        `${run.failed} of ${durations.length}; slowest ${Math.round(quantile(durations, 1))} ms`,
        '0',
      ])
    }
  }
  return rows
}
