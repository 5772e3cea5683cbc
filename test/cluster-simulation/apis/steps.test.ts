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

  it.each([
    [409, { idempotent: true }, 3],
    [409, { idempotent: true, retry: { maxAttempts: 3 } }, 3],
    [425, { retry: { maxAttempts: 2 } }, 2],
    [409, {}, 1],
    [409, { idempotent: true, timeoutMs: 2000 }, 1],
    [400, { idempotent: true }, 1],
  ])('after %i with Retry-After, a step with %j makes %i attempts, and waits between them', (status, options, count) =>
    withApi({}, async ({ cluster, api, run }) => {
      const times = []
      api.serve = () => (times.push(cluster.time.elapsed), { status, headers: { 'retry-after': '3' } })
      expect((await run({ steps: { write: { ...write, ...options } } })).status).toBe('failed')
      expect(times).toHaveLength(count)
      for (const [index, time] of times.slice(1).entries()) expect(time - times[index]).toBeGreaterThanOrEqual(3000)
    }),
  )
})

describe('a read during an outage of a minute, in a workflow with once', () => {
  const get = { tool: 's__get' }
  const tolerated = { ...get, continueOnError: true }
  const single = { ...get, retry: { maxAttempts: 1 } }

  it.each([
    ['fails with continueOnError', tolerated, 'failed'],
    ['fails with one attempt', single, 'failed'],
    ['fails in a block with continueOnError', { steps: { get }, continueOnError: true }, 'failed'],
    ['fails in a child run with one attempt', { workflow: 'child' }, 'failed'],
    ['waits without either', get, 'succeeded'],
    ['waits under its own key', { ...tolerated, once: '"a"' }, 'succeeded'],
    ['waits under the key of its block', { steps: { single }, once: '"a"' }, 'succeeded'],
    ["waits under the key of its run's parent", { workflow: 'child', once: '"a"' }, 'succeeded'],
  ])('%s', (_, check, status) =>
    withApi({}, async ({ cluster, api, run }) => {
      await cluster.admin('PUT /workflows/child', { steps: { get: { ...single, idempotent: true } } })
      const endsAt = cluster.time.elapsed + 60_000
      api.serve = () => ({ status: cluster.time.elapsed < endsAt ? 503 : 200 })
      const ended = await run({ steps: { check, notice: { value: 1, dependsOn: 'check', once: '"down"' } } })
      expect(ended.steps.check.status).toBe(status)
    }),
  )
})
