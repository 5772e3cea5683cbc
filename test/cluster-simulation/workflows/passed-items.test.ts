import { expect, it } from 'vitest'
import { withApi } from '../apis/with-api.ts'

const post = (path: string) => ({ tool: 's__post', arguments: { path, body: '${{ item }}' } })
const poller = {
  concurrency: { max: 1 },
  steps: {
    write: { ...post('/write'), forEach: 'memory.seen == null ? [1] : []', once: 'item', compensate: post('/undo') },
    check: { dependsOn: 'write', tool: 's__post', arguments: { path: '/check' } },
  },
  remember: { seen: '${{ 1 }}' },
}

it('warns that a cursor has passed an item whose rollback is retried, and gives advice that works', () =>
  withApi({}, async ({ cluster, api, run, settled }) => {
    let refused = /check|undo/
    api.serve = ({ path }) => ({ status: refused.test(path) ? 400 : 200, body: {} })
    const { id, status } = await run(poller)
    expect(status).toBe('compensation-failed')
    const retry = async (options = {}) => (await cluster.admin(`POST /runs/${id}/retry`, options)).warnings
    expect(await retry({ dryRun: true })).toEqual([])

    refused = /^$/
    expect((await run(poller)).status).toBe('succeeded')
    expect(await retry()).toEqual([expect.stringMatching(/undone items again \(write\[0\]\).*retry the run once more/)])
    await cluster.waitFor('the rollback', async () => (await cluster.admin(`GET /runs/${id}`)).status === 'compensated')
    const before = api.requests.length
    expect(await retry()).toEqual([])
    expect((await settled(id)).status).toBe('succeeded')
    expect(api.requests.slice(before).map(({ path }) => path)).toEqual(['/v1/write', '/v1/check'])
  }))
