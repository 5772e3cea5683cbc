/** Applies random versions of one set of files, and probes every way to every tool after each write. */
import { expect, it } from 'vitest'
import { modernRevision } from '../../../src/mcp/protocol/revisions.ts'
import { scaled } from '../../scale.ts'
import { simulate, type Cluster } from '../world/cluster.ts'
import { SeededRandom } from '../world/time.ts'
import { apply } from './applying.ts'

const scriptOf = (server: string) => () => ({
  tools: { x: ({ to = 'any' }) => `ran ${server}_x_${to}`, y: ({ to = 'any' }) => `ran ${server}_y_${to}` },
})
const scripts = { a: scriptOf('a'), b: scriptOf('b') }
const realTools = ['a__x', 'a__y', 'b__x']

function randomFiles(random: SeededRandom): object {
  const one = <Item>(...items: Item[]): Item => items[Math.floor(random.between(0, items.length)) % items.length]
  const some = (entries: object) => Object.fromEntries(Object.entries(entries).filter(([, value]) => value !== null))
  const patterns = () => one(['*'], ['*'], ['a__*'], ['a__x', 'b__*'], ['a__y'])
  const server = (command: string) => ({
    command,
    state: 'stateless',
    ...one({}, {}, { deny: { tools: ['x'] } }, { deny: { tools: ['y'] } }),
    ...one({}, { groups: ['g'] }),
  })
  const group = {
    include: patterns(),
    ...one({}, { exclude: [one(...realTools)] }),
    ...one({}, { tools: { fixed: { tool: 'a__x', arguments: { to: one('ada', 'bob') } } } }),
  }
  return {
    mcpServers: some({ a: server('a'), b: one(null, server('b')) }),
    groups: some({ g: one(null, group, group) }),
    auth: {
      roles: some({ r: one(null, { tools: patterns() }, { tools: patterns() }, { groups: ['g'] }, { groups: ['g'] }) }),
    },
    policies: one([], [{ name: 'p', tools: [one(...realTools)], deny: 'closed' }]),
  }
}

/** What the key reaches at each endpoint, under whichever name. */
async function allowed(cluster: Cluster, key: string): Promise<string[]> {
  const found: string[] = []
  for (const server of (await cluster.admin('GET /servers')).servers)
    await cluster.serverWhen(server.name, ({ updating, isServing }) => isServing && !updating)
  for (const path of ['/mcp', '/mcp/group/g'])
    for (const name of [...realTools, 'b__y', 'fixed', 'x', 'y']) {
      const _meta = {
        'io.modelcontextprotocol/protocolVersion': modernRevision,
        'io.modelcontextprotocol/clientCapabilities': {},
      }
      const { text } = await cluster.fetch(path, {
        method: 'POST',
        headers: {
          authorization: `Bearer ${key}`,
          accept: 'application/json, text/event-stream',
          'content-type': 'application/json',
          'mcp-protocol-version': modernRevision,
          'mcp-method': 'tools/call',
          'mcp-name': name,
        },
        body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name, arguments: {}, _meta } }),
      })
      const [ran] = /ran \w+/.exec(text) ?? []
      if (ran !== undefined) found.push(`${path} ${ran}`)
    }
  return found
}

it('lets nobody in for a moment who is refused before and after', () =>
  simulate({ nodes: 1, scripts, config: { mcp: { naming: 'always' } } }, async (cluster) => {
    const random = new SeededRandom(1)
    await apply(cluster, { auth: { roles: { r: {} } } })
    const { key } = await cluster.admin('POST /keys', { name: 'ada', roles: ['r'] })
    const seen = new Set<string>()
    let before: string[] = []
    for (let round = 0; round < scaled(40); round += 1) {
      const files = randomFiles(random)
      const between: string[] = []
      await apply(cluster, files, {
        prune: true,
        afterWrite: async () => between.push(...(await allowed(cluster, key))),
      })
      // A tool whose filter was lifted returns with the server's next listing.
      for (const { name } of (await cluster.admin('GET /servers')).servers)
        await cluster.serverWhen(name, ({ tools, definition }) => tools === (definition.deny ? 1 : 2))
      const after = await allowed(cluster, key)
      expect(
        between.filter((call) => ![...before, ...after].includes(call)),
        JSON.stringify(files),
      ).toEqual([])
      for (const call of (before = after)) seen.add(call)
    }
    expect(seen.size).toBeGreaterThan(6)
  }))
