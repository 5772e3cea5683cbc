/**
 * Calls to a command as `server add --stateless` writes it, from clients that can answer questions and from clients that
 * cannot.
 */
import { waitFor } from '../../../test/wait.ts'
import { scriptCommand } from '../../lib/child-script.ts'
import { api } from '../../lib/workflow-api.ts'
import type { Benchmark } from './comparison.ts'
import type { Client, Load } from './loads.ts'
import { callers, loneFigure, rateFigures } from './rates.ts'
import { startCluster } from './systems.ts'

export const stateless: Benchmark = {
  figures: [
    ...rateFigures('answering', 'Calls a second to a stateless command, 64 clients that can answer'),
    ...rateFigures('plain', 'Calls a second to a stateless command, 64 clients that cannot'),
    loneFigure('call'),
  ],
  rounds: 15,
  async prepare(cli, settings) {
    const cluster = await startCluster(cli, settings, { config: { registry: { allowCommands: true } } })
    const node = cluster.node('n1')
    const entry = { ...scriptCommand('raw-server', 'stdio'), placement: { where: { node: 'n1' } } }
    await api(node, 'POST /v1/servers', { name: 'shared', ...entry, state: 'stateless' })
    const isServing = async (): Promise<boolean> =>
      (await api<{ isServing: boolean }>(node, 'GET /v1/servers/shared')).isServing
    await waitFor('the server', isServing, 60_000, 100)
    const loadOf = async (capabilities: object): Promise<Load> => ({
      clients: await callers(node, { tool: 'shared__echo', sessions: 64, capabilities }, settings),
      pids: cluster.nodes.map(({ pid }) => pid),
      warmUp: 15_000,
      turn: 1500,
    })
    const answering = await loadOf({ elicitation: {} })
    const lone = answering.clients[0] as Client
    return { loads: { answering, plain: await loadOf({}) }, lone: () => lone().then(() => 1) }
  },
}
