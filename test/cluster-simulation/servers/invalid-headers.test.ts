import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'

const url = 'http://remote.test/mcp'

it.each([
  [{ 'X-Branch': 'Łódź' }, 'the header "X-Branch" has a character that HTTP cannot send'],
  [{ 'X-Branch': 'a\u007Fb' }, 'the header "X-Branch" has a character that HTTP cannot send'],
  [{ 'X Branch': 'main' }, 'the header "X Branch" has an invalid name'],
])('names the header in %j, and still loads an entry that has it', (headers, problem) =>
  simulate({ nodes: 1, config: { mcpServers: { old: { url, headers } } } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'good', url, headers: { 'X-Branch': 'Zürich' } })
    const added = await cluster.send(adminKey, 'POST /servers', { name: 'new', url, headers })
    const updated = await cluster.send(adminKey, 'PATCH /servers/good', { headers })
    for (const { status, body } of [added, updated])
      expect([status, body.error.message]).toEqual([400, expect.stringContaining(problem)])
    const old = await cluster.serverWhen('old', ({ status }) => status === 'failed')
    expect(old.problem).toContain(problem)
  }),
)
