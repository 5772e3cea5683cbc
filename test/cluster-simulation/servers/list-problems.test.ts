import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

it("still names an omitted entry once a user's process has taken the place of the node's own", () => {
  const notes = () => ({ tools: { read: () => 'ok', broken: () => 'ok' }, listings: { broken: { name: null } } })
  return simulate({ nodes: 1, scripts: { notes } }, async (cluster) => {
    // As a text, the entry gets the defaults of a new server.
    await cluster.admin('POST /servers', JSON.stringify({ name: 'notes', command: 'notes' }))
    await cluster.serverWhen('notes', ({ isServing }) => isServing)
    const { key } = await cluster.admin('POST /keys', { name: 'ada', roles: ['client'] })
    await cluster.must(key, 'POST /tools/notes__read/call', {})
    await cluster.time.sleep(5000)
    expect(await cluster.admin('GET /servers/notes')).toMatchObject({
      processes: { running: 1 },
      problems: [{ message: expect.stringContaining('has entries without a name') }],
    })
  })
})
