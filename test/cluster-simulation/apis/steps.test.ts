import { describe, expect, it } from 'vitest'
import { withApi } from './with-api.ts'

const write = { tool: 's__post', arguments: { path: '/items', query: { a: 'b c' }, body: { n: 1 } } }

describe('a step that calls an HTTP API', () => {
  it('waits while connections are refused, and then writes once', () =>
    withApi({ nodes: 3 }, async ({ cluster, api, run }) => {
      api.isDown = true
      cluster.time.after(20_000, () => (api.isDown = false))
      api.serve = ({ json }) => ({ status: 201, body: { id: json.n } })
      const ended = await run({ steps: { write }, outputs: { id: '${{ steps.write.output.body.id }}' } })
      expect(ended).toMatchObject({ status: 'succeeded', outputs: { id: 1 } })
      expect(api.requests.map(({ method, path, query }) => [method, path, query.get('a')])).toEqual([
        ['POST', '/v1/items', 'b c'],
      ])
    }))

  it.each([
    [{ status: 403, headers: { 'x-ratelimit-remaining': '0', 'x-ratelimit-reset': '40' } }, 40_000],
    [{ status: 423 }, 1],
  ])('waits after %j', (refusal, waitMs) =>
    withApi({ entry: { api: { statuses: { 423: 'wait' } } } }, async ({ cluster, api, run }) => {
      const times = []
      api.serve = () => (times.push(cluster.time.elapsed) < 5 ? refusal : {})
      expect((await run({ steps: { write } })).status).toBe('succeeded')
      expect(times[1] - times[0]).toBeGreaterThanOrEqual(waitMs)
    }),
  )

  it.each(['reset', { status: 502 }, { body: { id: 1 }, cutAt: 3 }])('does not repeat a write after %j', (answer) =>
    withApi({}, async ({ api, run }) => {
      api.serve = () => answer
      expect((await run({ steps: { write } })).status).toBe('paused')
      expect(api.requests).toHaveLength(1)
    }),
  )
})
