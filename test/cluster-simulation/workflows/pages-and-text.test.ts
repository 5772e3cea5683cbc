import { describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

const pages = { items: 'output.rows', while: 'has(output.next)', next: { at: '${{ output.next }}' } }
const paged = (changes = {}, options = {}) => ({
  steps: { list: { tool: 't', arguments: { at: 0, q: 'open' }, pages: { ...pages, ...changes }, ...options } },
  outputs: 'steps.list.output',
})
const pagesUpTo =
  (count) =>
  ({ args: { at } }) =>
    JSON.stringify({ rows: [2 * at, 2 * at + 1], next: at + 1 < count ? at + 1 : undefined })

describe('pages', () => {
  it('follow a cursor or a page number', async () => {
    const cluster = Object.assign(await startWorkflows(), { serve: pagesUpTo(3) })
    const run = await cluster.run(paged())
    expect(run.outputs).toEqual([0, 1, 2, 3, 4, 5])
    expect(run.steps['list.page'].items.map(({ input }) => input)).toEqual([0, 1, 2].map((at) => ({ at, q: 'open' })))
    expect(cluster.keys()).toEqual(['list.page[0]', 'list.page[1]', 'list.page[2]'])
    const numbered = await cluster.run(paged({ items: undefined, while: 'page < 2', next: { at: '${{ page }}' } }))
    expect(numbered.outputs.map(({ next }) => next)).toEqual([1, 2])
  })

  it('fail instead of returning a part', async () => {
    const cluster = Object.assign(await startWorkflows(), { serve: pagesUpTo(3) })
    expect((await cluster.run(paged({ max: 3 }))).status).toBe('succeeded')
    expect((await cluster.run(paged({ max: 2 }))).error.message).toContain('more than 2 pages')
    expect((await cluster.run(paged({ next: { at: 1 } }))).error.message).toContain('page 3 would repeat')
    expect(await cluster.run(paged({ max: 2 }, { continueOnError: true }))).toMatchObject({
      status: 'succeeded',
      outputs: null,
    })
  })

  it.each([
    ['tool-error', { failWhen: 'text.startsWith("Error")' }],
    ['bad-value', {}],
  ])('continue at the page that ended in %s when the run is retried', async (code, options) => {
    const cluster = await startWorkflows()
    cluster.serve = (effect) => (cluster.effects.length === 2 ? 'Error: busy' : pagesUpTo(3)(effect))
    const { id, error } = await cluster.run(paged({}, options))
    expect(error).toEqual({ step: 'list.page[1]', code, message: expect.stringContaining('Error: busy') })
    await cluster.call('run.retry', { id, confirm: true })
    expect((await cluster.reach(id)).outputs).toEqual([0, 1, 2, 3, 4, 5])
    expect(cluster.effects.map(({ args }) => args.at)).toEqual([0, 1, 1, 2])
  })

  it('write bytes in proportion to their number', async () => {
    const cluster = await startWorkflows()
    async function bytesOf(count) {
      cluster.serve = pagesUpTo(count)
      expect((await cluster.run(paged())).outputs).toHaveLength(2 * count)
      return cluster.log.splice(0).reduce((sum, { bytes }) => sum + bytes, 0)
    }
    expect((await bytesOf(300)) / (await bytesOf(30))).toBeLessThan(10.5)
  })
})

describe('a bad result', () => {
  it('is retried under failWhen, and undone after fail()', async () => {
    const cluster = await startWorkflows()
    cluster.serve = ({ tool }) => (cluster.effects.length === 1 ? 'Database error' : tool)
    const compensate = { tool: 'undo', arguments: { of: '${{ text }}' }, failWhen: 'text != "undo"' }
    const a = {
      tool: 'write',
      failWhen: 'text.contains("error")',
      retry: { when: 'text.contains("Database")' },
      compensate,
    }
    const run = await cluster.run({ steps: { a, check: { value: '${{ fail("after " + steps.a.text) }}' } } })
    expect(run).toMatchObject({ status: 'compensated', error: { code: 'failed', message: 'after write' } })
    expect(cluster.effects.map(({ args }) => args)).toEqual([{}, {}, { of: 'write' }])
  })

  it('shows in the error of an expression, unless the run has secrets or is private', async () => {
    const cluster = await startWorkflows()
    const steps = {
      a: { tool: 't', arguments: { n: 1 } },
      keys: { value: '${{ toJson(steps.a) }}' },
      b: { value: '${{ steps.a.output.split(",") }}' },
    }
    const run = await cluster.run({ steps })
    expect(run.error.message).toMatch(/it met the map \{"n": 1\}.*write steps\.a\.text$/)
    expect(JSON.parse(run.steps.keys.output)).not.toHaveProperty('text')
    const inputs = { properties: { token: { writeOnly: true } } }
    expect((await cluster.run({ steps, inputs })).error.message).toContain('it met a map and a string')
    expect((await cluster.call('run.execute', { definition: { steps }, wait: true })).error.message).toContain(
      'it met a map',
    )
  })
})

it('names only the type of an unsuitable value in a run with secret inputs', async () => {
  const cluster = Object.assign(await startWorkflows(), { serve: () => 'salary' })
  const definition = paged({ items: 'text' })
  const inputs = { properties: { token: { writeOnly: true } } }
  expect((await cluster.run(definition)).error.message).toBe('pages.items must be a list, but is "salary"')
  expect((await cluster.run({ ...definition, inputs })).error.message).toBe(
    'pages.items must be a list, but is a string',
  )
})

it('warns of values that are not quoted for SQL or a URL', async () => {
  const cluster = await startWorkflows()
  const args = {
    bad: ["INSERT INTO t VALUES ('${{ item }}')", 'http://x.test/?n=${{ index }}&q=${{ item }}'],
    good: ["INSERT INTO t VALUES ('a', ${{ sqlQuote(item) }})", '?q=${{ urlEncode(item) }}', "Select '${{ item }}'?"],
  }
  const { warnings } = await cluster.apply({
    steps: { each: { forEach: [], steps: { a: { tool: 't', arguments: args } } } },
  })
  expect(warnings).toEqual([expect.stringContaining('sqlQuote(item)'), expect.stringContaining('urlEncode(item)')])
})

it.each([
  ['a step', {}, 1],
  ['a page', { pages: { while: 'false', next: {} } }, 1],
  ['an idempotent step', { idempotent: true }, 3],
])('retries %s whose failWhen could not be evaluated without a second effect', async (_, options, calls) => {
  const cluster = await startWorkflows()
  const given = { ok: true, large: 'x'.repeat(10_000) }
  const withCondition = (failWhen) => ({ steps: { a: { tool: 't', arguments: given, failWhen, ...options } } })
  const { id } = await cluster.run(withCondition('!output.okay'))
  await cluster.call('run.retry', { id })
  expect((await cluster.reach(id)).error.code).toBe('bad-value')
  await cluster.apply(withCondition('!output.ok'))
  await cluster.call('run.retry', { id, version: 'latest' })
  expect([[(await cluster.reach(id)).steps.a.output].flat(), cluster.effects.length]).toEqual([[given], calls])
})

it('drops an unjudged result when the step gets another tool', async () => {
  const cluster = await startWorkflows()
  const { id } = await cluster.run({ steps: { a: { tool: 't', failWhen: 'output.missing' } } })
  await cluster.apply({ steps: { a: { tool: 'u' } } })
  await cluster.call('run.retry', { id, confirm: true, version: 'latest' })
  await cluster.reach(id, 'succeeded')
  expect(cluster.effects.map(({ tool }) => tool)).toEqual(['t', 'u'])
})
