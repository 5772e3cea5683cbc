/** The programs of a simulated machine. A command, or the host of a URL, names one of the cluster's scripts. */
import { apiLinks } from '../../../src/mcp/upstream/api/api-link.ts'
import type { Programs } from '../../../src/mcp/upstream/programs.ts'
import { ChildRecords } from '../../../src/process/child/child-records.ts'
import { memoryHomes } from '../../doubles/memory-homes.ts'
import type { Machine } from './machine.ts'
import { watchedResources } from './resources.ts'
import { ServicePool } from './scripted-service.ts'
import { ScriptedProcess } from './scripted-server.ts'

export function programsOf(machine: Machine): Programs {
  const { process: node, children, scripts } = machine
  const records = new ChildRecords(null)
  const { resources, watch } = watchedResources(machine)
  // A program exits when its stdin closes.
  node.onEnd(() => [...children].forEach((child) => child.exit(0)))

  async function spawn(child: ScriptedProcess, events): Promise<void> {
    const { options } = child
    const outcome = { hasFailed: false }
    if (options.locate) child.link = await options.locate(options, outcome)
    await node.sleep(1)
    if (!child.isAlive) return
    const script = machine.scriptOf(child.link)
    if (script === undefined) return child.end(`cannot start: command not found: ${child.link.command}`)
    const group = (child.pid = machine.nextPid())
    watch(child)
    records.add({ group, server: child.server, command: child.link.command })
    children.add(child)
    child.onExit(() => children.delete(child) && records.remove(group))
    events.spawned?.(group)
    child.run(script)
  }

  const source = (options, start) => ({
    open(events) {
      const child = new ScriptedProcess(machine, options, events)
      start(child, events).catch((error) => child.end(`cannot start: ${error.message}`))
      return child
    },
    close: () => Promise.resolve(),
  })
  const bubblewrap = { file: 'bwrap', isolation: [], canSizeTmpfs: true, canOpenLowPorts: true, limitations: [] }
  return {
    env: { MACHINE: machine.id },
    stdio: (program) => source(program, spawn),
    http: (server) => ({
      ...source(server, async (child) => child.run(scripts[new URL(server.link.url).hostname])),
      check: async () => scripts[new URL(server.link.url).hostname].check?.(machine) ?? null,
    }),
    api: async (document) => (options) =>
      apiLinks({ ...options, openPool: ({ origin }) => new ServicePool(machine, node, origin) }, document),
    foreseeFailure: (link) => (machine.scriptOf(link) === undefined ? `command not found: ${link.command}` : null),
    records,
    kill: (server) => [...children].forEach((child) => child.server === server && child.exit(137)),
    resources,
    machineMemory: () => machine.memoryBytes,
    cpuWaitMs: () => machine.cpuWaitMs(),
    probeSandbox: () => ({ bubblewrap, problem: null }),
    confinement: () => Promise.resolve(() => undefined),
    ...memoryHomes(machine.disk.system, machine.dataDir),
    launcherHome: () => ({}),
    linkCache() {},
  }
}
