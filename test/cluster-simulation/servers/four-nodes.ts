/**
 * Four nodes in two zones, with one server `s`. Its command says how it behaves: `bad` never starts, `bad-NODE` not on
 * that node, `late` exits soon after its start, and `slow` needs 15 s to start.
 */
import { adminKey, newestParts, runningMachines, simulate } from '../world/cluster.ts'

export const slowStartMs = 15_000
export const zoneOf = (node: string): string => (node < 'n3' ? 'a' : 'b')

const scriptOf = (cluster) => async (process) => {
  const { command } = process.link
  await process.sleep(command === 'slow' ? slowStartMs : cluster.random.between(1, 300))
  if (command === 'bad' || command === `bad-${process.machine.id}`) throw new Error(`${command} gave up`)
  if (command === 'late') void process.sleep(100).then(() => process.exit(1))
  process.isReady = true
  async function work({ ms }) {
    // An exclusive server has no other process, so it serves during its canary phase.
    const { exclusive } = process.options.server.placement
    if (command === 'late' && !exclusive) cluster.violate('rollout', 'a bad version takes calls')
    await process.sleep(ms)
    return command
  }
  return { tools: { work }, stopMs: cluster.random.below(80) }
}

export function onFourNodes(seed: number, scenario) {
  let script
  const scripts = new Proxy({}, { get: () => script })
  const configure = ({ id, config }) => (config.node.labels = { zone: zoneOf(id) })
  return simulate({ seed, nodes: 4, scripts, configure }, (cluster) => {
    script = scriptOf(cluster)
    const parts = newestParts(cluster)
    const world = {
      cluster,
      registry: () => parts().servers.registry,
      entry: () => world.registry().entries.get('s'),
      processes: () => cluster.processesOf('s'),
      /** The ready processes of the definition that takes their node's calls. */
      serving: () => world.processes().filter((process) => process.isReady && isCurrent(process)),
      /** Resolves with the answer's body, also if that is an error. */
      request: async (route, body = {}) => (await cluster.send(adminKey, route, body)).body,
      update: ({ force = false, ...patch }) => world.request(`PATCH /servers/s?force=${force}`, patch),
      /** Runs the check at short intervals until the scenario ends. */
      always(check) {
        const again = () => (runningMachines(cluster).length > 0 && check(), cluster.time.after(40, again))
        again()
      },
    }
    return scenario(world)
  })
}

export const replicaOn = ({ parts }) => parts?.servers.upstreams.get('s')?.state

function isCurrent({ machine, options: { server } }): boolean {
  const { link, packageId } = replicaOn(machine)?.current?.launched.server ?? {}
  return link?.command === server.link.command && packageId === server.packageId
}
