import { cacheName, linkCache } from '../../process/child/cache-link.ts'
import { ChildRecords } from '../../process/child/child-records.ts'
import { launcherHome } from '../../process/child/launcher-home.ts'
import { signalGroup } from '../../process/child/process-group.ts'
import { foreseeSpawnFailure } from '../../process/child/spawn-failure.ts'
import { StartQueue } from '../../process/child/start-queue.ts'
import { SystemMachine } from '../../process/resources/system/machine.ts'
import { ResourceWatch } from '../../process/resources/watch.ts'
import { homeOf, listHomes, removeEndedHomes } from '../../process/sandbox/homes.ts'
import { probeSandbox } from '../../process/sandbox/support.ts'
import { assert } from '../../std/assert.ts'
import { realClock } from '../../std/clock.ts'
import { machineLimits } from '../../std/os/machine-limits.ts'
import { cpuWaitMs } from '../../std/os/process-tree.ts'
import { httpLinks } from './http/http-links.ts'
import type { Programs } from './programs.ts'
import { stdioLinks } from './stdio/stdio-link.ts'

/** The programs of this machine. Outside a node there is no `dataDir`, and so no record of a child and no sandbox. */
export function realPrograms(dataDir: string | null): Programs {
  const records = new ChildRecords(dataDir)
  const machine = new SystemMachine(dataDir)
  const resources = new ResourceWatch(machine, realClock)
  const startQueue = new StartQueue(() => machine.isBehindWithPriorities())
  return {
    env: process.env,
    stdio: (program) => stdioLinks({ ...program, records, resources, startQueue }),
    http: httpLinks,
    async api(document) {
      const { apiLinks } = await import('./api/api-link.ts')
      return (options) => apiLinks(options, document)
    },
    foreseeFailure: (link) => (process.platform === 'win32' ? null : foreseeSpawnFailure(link)),
    records,
    kill: (server) => records.groupsOf(server).forEach((group) => signalGroup(group, 'SIGKILL')),
    resources,
    machineMemory: () => machineLimits().bytes,
    cpuWaitMs,
    probeSandbox: () => probeSandbox(),
    async confinement(settings, host) {
      const { Sandbox } = await import('../../process/sandbox/sandbox.ts')
      return (options) => new Sandbox(options, settings, host)
    },
    homeOf(server) {
      assert(dataDir !== null, 'only a node keeps homes')
      return homeOf(dataDir, server)
    },
    homes: async () => (dataDir === null ? [] : listHomes(dataDir)),
    removeEndedHomes: async (hasEnded) => (dataDir === null ? undefined : removeEndedHomes(dataDir, hasEnded)),
    launcherHome: () => launcherHome(process.env),
    linkCache(server, volume) {
      const isExcluded = dataDir !== null && server.volume?.exclude?.includes(cacheName) === true
      linkCache(volume, isExcluded ? homeOf(dataDir, server) : null)
    },
  }
}
