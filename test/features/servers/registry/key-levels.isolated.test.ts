/** No key of a server is newer than the previous release yet, so `affinity` stands in for one. */
import { expect, it, vi } from 'vitest'
import { configSchema } from '../../../../src/config/schema.ts'
import { publishDeclarations } from '../../../../src/features/servers/registry/declarations.ts'
import { inProcessServer } from '../../../../src/features/servers/registry/in-process-server.ts'
import { Registry } from '../../../../src/features/servers/registry/registry.ts'
import { registryState } from '../../../../src/features/servers/registry/state/registry.ts'
import { supportedFeatureLevel } from '../../../../src/model/cluster/feature-level.ts'
import { Random } from '../../../../src/std/random.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

vi.mock('../../../../src/model/server/server-keys.ts', async (importOriginal) => {
  const original = await importOriginal()
  const { supportedFeatureLevel: level } = await import('../../../../src/model/cluster/feature-level.ts')
  const keyPaths = original.keyPaths.map((key) => (key.path[0] === 'affinity' ? { ...key, own: { level } } : key))
  return { ...original, keyPaths }
})

const awaited = `affinity needs feature level ${supportedFeatureLevel}`

function setUp(mcpServers = {}) {
  const state = memoryState(registryState)
  const registry = new Registry({
    random: new Random(1),
    node: 'a',
    config: configSchema.parse({ mcpServers }),
    state: state.handle,
    sealer: state.sealer,
    env: {},
    sandboxProblem: () => null,
  })
  return { state, registry, publish: () => publishDeclarations(registry, { node: 'a', generation: 1 }) }
}

it('neither declares nor runs a definition with a new key until the cluster is at its level', async () => {
  const { state, registry, publish } = setUp()
  registry.mount({ ...inProcessServer('new', registry.config.orchestration, {}), affinity: 'principal' })
  registry.mount({ ...inProcessServer('old', registry.config.orchestration, {}), affinity: null })
  const exclusion = () => registry.entries.get('new').exclusion({ id: 'a', labels: {} })
  await publish()
  expect(state.tables.declared.keys()).toEqual(['old'])
  expect(JSON.stringify(state.tables.declared.values())).not.toContain('affinity')
  expect(exclusion()).toContain(awaited)

  state.raiseLevel(supportedFeatureLevel)
  await publish()
  expect([state.tables.declared.has('new'), exclusion()]).toEqual([true, null])
})

it('refuses a reload that would stop a server until the cluster is at the level of its new key', () => {
  const { state, registry } = setUp({ s: { command: 'x' } })
  const config = configSchema.parse({ mcpServers: { s: { command: 'x', affinity: 'principal' } } })
  expect(() => registry.checkReload(config)).toThrow(`mcpServers.s: ${awaited}`)
  state.raiseLevel(supportedFeatureLevel)
  expect(() => registry.checkReload(config)).not.toThrow()
})
