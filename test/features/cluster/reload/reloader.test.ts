import { expect, it, vi } from 'vitest'
import { loadConfigObject } from '../../../../src/config/load.ts'
import { Reloader } from '../../../../src/features/cluster/reload/reloader.ts'
import { silentLog } from '../../../../src/std/log/log.ts'

const env = { OLD: 'a', NEW: 'b' }
const base = { node: { labels: { zone: '${OLD}' } }, log: { level: 'info' } }

function setUp() {
  let file: object = base
  const load = () => loadConfigObject(file, { env, needsSecret: false })
  const publish = vi.fn<(...args: unknown[]) => void>()
  const reloader = new Reloader({
    node: 'n1',
    source: { file: 'cluster.yaml', loaded: load(), load },
    publish,
    log: silentLog,
  })
  const applied = vi.fn<(...args: unknown[]) => void>()
  reloader.handle(['log.level', 'mcpServers'], (config) => () => applied(config))
  const reload = (changes: object) => {
    file = { ...base, ...changes }
    try {
      return reloader.reload()
    } catch (error) {
      return error
    }
  }
  return { reloader, reload, applied, events: () => publish.mock.calls.map(([event]) => event) }
}

it('applies what it can, and gives features the running value of a key that waits for a restart', () => {
  const { reloader, reload, applied, events } = setUp()
  const changes = { node: { labels: { zone: '${NEW}' } }, log: { level: 'debug' } }
  expect(reload(changes)).toMatchObject({
    code: 'conflict',
    message: 'reloaded log.level, but a change to node.labels needs a restart of the node',
    details: { keys: ['node.labels'], applied: ['log.level'] },
  })
  expect(applied.mock.calls).toMatchObject([[{ node: { labels: { zone: 'a' } }, log: { level: 'debug' } }]])
  expect(reloader.variables.get('node.labels.zone')).toEqual(['OLD'])
  expect(events()).toEqual(['config-reloaded', 'config-reload-failed'])

  expect(reload(changes)).toMatchObject({ details: { keys: ['node.labels'], applied: [] } })
  expect(reloader.problem).toBe('a change to node.labels needs a restart of the node')
  expect(reload({ log: changes.log })).toMatchObject({ settings: [] })
  expect(reloader.problem).toBeNull()
  expect(applied).toHaveBeenCalledOnce()
})

it.each([{ mcp: { naming: 'never' } }, { node: { ...base.node, privatePaths: ['/srv/keys'] } }])(
  'applies nothing before %j, on which the protection of the rest relies',
  (change) => {
    const { reloader, reload, applied } = setUp()
    expect(reload({ ...change, mcpServers: { added: { command: 'true' } } })).toMatchObject({ code: 'conflict' })
    expect(applied).not.toHaveBeenCalled()
    expect(reloader.problem).toContain('all other changes wait')
  },
)

it('defers a change that its feature cannot apply', () => {
  const { reloader, reload, applied } = setUp()
  const prepare = vi.fn<(...args: unknown[]) => void>()
  reloader.handle(['calls'], prepare, ({ calls }) => !calls.payloads)
  expect(reload({ calls: { payloads: true }, log: { level: 'warn' } })).toMatchObject({
    details: { keys: ['calls.payloads'] },
  })
  expect([prepare.mock.calls.length, applied.mock.calls.length]).toEqual([0, 1])
})

it('records an invalid file without its text, and reports each change of the problem once', () => {
  const { reloader, reload } = setUp()
  const changed = vi.fn<(...args: unknown[]) => void>()
  reloader.onProblemChanged(changed)
  for (const level of ['planted', 'planted-again'])
    expect(reload({ log: { level } })).toMatchObject({ code: 'bad-config' })
  expect(reloader.problem).toMatch(/^its last reload was refused.*config reload --node n1$/)
  reload({})
  expect(changed).toHaveBeenCalledTimes(2)
})
