import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

/** One node with the servers `plain`, which names no path, and `reader`. */
function withServers(scenario) {
  const state = { failsToStart: false }
  async function echo(process) {
    await process.sleep(2000)
    if (state.failsToStart) throw new Error('no')
    return { tools: { pid: () => String(process.pid) } }
  }
  const registry = { allowCommands: true, allowPaths: ['/srv/a', '/srv/b'] }
  return simulate({ nodes: 1, scripts: { echo }, config: { registry } }, async (cluster) => {
    const sandboxes = { plain: { allowHosts: ['example.org'] }, reader: { read: ['/srv/a'] } }
    for (const [name, sandbox] of Object.entries(sandboxes)) {
      await cluster.admin('POST /servers', { name, command: 'echo', isolation: 'shared', sandbox })
      await cluster.serverWhen(name, ({ isServing }) => isServing)
    }
    const pidsOf = (server) => cluster.processesOf(server).map(({ pid }) => pid)
    const reload = (guards) => {
      cluster.machine('n1').config.registry = { ...registry, ...guards }
      return cluster.admin('POST /config/reload', {})
    }
    await scenario(cluster, { pidsOf, reload, state })
  })
}

it('keeps every process when a guard changes that concerns none of them', () =>
  withServers(async (cluster, { pidsOf, reload }) => {
    const before = [pidsOf('plain'), pidsOf('reader')]
    for (const guards of [{ allowPaths: ['/srv/a', '/srv/b', '/srv/c'] }, { allowHosts: ['example.org'] }, {}]) {
      await reload(guards)
      await cluster.time.sleep(10_000)
      expect([pidsOf('plain'), pidsOf('reader')]).toEqual(before)
    }
  }))

it('starts the replacement first for a server that a removed path may concern', () =>
  withServers(async (cluster, { pidsOf, reload }) => {
    const [plain, [old]] = [pidsOf('plain'), pidsOf('reader')]
    await reload({ allowPaths: ['/srv/a'] })
    const { result } = await cluster.admin('POST /tools/reader__pid/call', {})
    expect(result.content[0].text).toBe(String(old))
    await cluster.waitFor('the old process to end', () => !pidsOf('reader').includes(old))
    expect([pidsOf('plain'), pidsOf('reader').length]).toEqual([plain, 1])
  }))

it('does not keep such a server as a fallback', () =>
  withServers(async (cluster, { pidsOf, reload, state }) => {
    const [old] = pidsOf('reader')
    state.failsToStart = true
    await reload({ allowPaths: ['/srv/a'] })
    await cluster.waitFor('the old process to end', () => !pidsOf('reader').includes(old), 10_000)
    const { isServing } = await cluster.serverWhen('reader', ({ status }) => status === 'failed')
    expect(isServing).toBe(false)
  }))
