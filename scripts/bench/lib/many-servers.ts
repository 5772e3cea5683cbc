/** Registers many servers, for `bench -- routing` and `bench -- release`. */
import { waitFor } from '../../../test/wait.ts'
import type { LocalCluster, LocalNode } from '../../lib/local-cluster.ts'

/** Registers the servers through one node. Returns the time until every node lists the tools of all of them, in ms. */
export async function timeRegistration(
  cluster: LocalCluster,
  { entry, count, clients }: { entry: object; count: number; clients: number },
): Promise<number> {
  const startedAt = performance.now()
  await register(cluster.node('n1'), { entry, count, clients })
  for (const node of cluster.nodes) await untilServers(node, count, ({ tools }) => tools > 0)
  return performance.now() - startedAt
}

export async function register(
  node: LocalNode,
  { entry, count, clients }: { entry: object; count: number; clients: number },
): Promise<void> {
  let next = 0
  const client = async (): Promise<void> => {
    while (next < count) {
      const body = JSON.stringify({ name: `s${next++}`, isolation: 'auto', ...entry })
      const response = await fetch(`${node.url}/v1/servers`, { method: 'POST', body })
      const text = await response.text()
      if (response.status !== 201) throw new Error(`cannot register a server: ${text}`)
    }
  }
  await Promise.all(Array.from({ length: clients }, client))
}

type Listed = { name: string; status: string; tools: number }

export async function untilServers(node: LocalNode, count: number, test: (server: Listed) => boolean): Promise<void> {
  const probe = async (): Promise<boolean> => {
    const { servers } = (await (await fetch(`${node.url}/v1/servers`)).json()) as { servers: Listed[] }
    return servers.filter(test).length >= count
  }
  await waitFor(`${count} servers on ${node.id}`, probe, 300_000, 100)
}

export async function openAlerts(node: LocalNode): Promise<number> {
  const { alerts } = (await (await fetch(`${node.url}/v1/alerts`)).json()) as { alerts: unknown[] }
  return alerts.length
}
