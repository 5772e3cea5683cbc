import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

const scripts = { notes: () => ({ tools: { read: () => 'read' } }) }
const entry = { command: 'notes', isolation: 'shared' }

it("says at a restart or an enabling that a node's file has another entry, until that node reloads", () =>
  simulate({ scripts, config: { mcpServers: { s: entry, other: entry } } }, async (cluster) => {
    const [n1, n2] = ['n1', 'n2'].map((id) => cluster.machine(id))
    const ask = async (route, body = {}) =>
      ((await cluster.admin(route, body, { machine: n1 })).warnings ?? []).filter((each) => each.includes('reload'))
    await cluster.serverWhen('s', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 3)
    expect(await ask('POST /servers/s/restart')).toEqual([])

    n2.config.mcpServers = { s: { ...entry, args: ['corrected'] }, other: entry }
    const changed = [expect.stringMatching(/has changed in the file of node n2.*config reload --node n2/)]
    expect(await ask('POST /servers/s/restart')).toEqual(changed)
    expect(await ask('POST /servers/other/restart')).toEqual([])
    await ask('PATCH /servers/s', { disabled: true })
    expect(await ask('PATCH /servers/s', { disabled: false })).toEqual(changed)

    await cluster.admin('POST /config/reload', { node: 'n2' })
    expect(await ask('POST /servers/s/restart')).toEqual([])
    n1.config.mcpServers = { s: { ...entry, timeoutMs: 'soon' } }
    expect(await ask('POST /servers/s/restart')).toEqual([expect.stringContaining('file of node n1 no longer loads')])
  }))
