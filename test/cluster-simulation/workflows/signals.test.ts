import { beforeEach, describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'
import { injectLosses, runningMachines } from '../world/cluster.ts'
import { seedsOf } from '../../seeds.ts'

let cluster
beforeEach(async () => {
  cluster = await startWorkflows({ config: { http: { publicUrl: 'https://quorate.test' } } })
})

const schema = { type: 'object', required: ['amount'], properties: { amount: { type: 'number' } } }
const payment = {
  steps: {
    order: { tool: 't', arguments: { ms: 5000 } },
    paid: { signal: { schema }, dependsOn: 'order' },
    ship: { tool: 't', arguments: { amount: '${{ steps.paid.output.amount }}' } },
  },
  outputs: '${{ steps.ship.output }}',
}
const signal = (id, data, step = 'paid', options = {}) => cluster.call('run.signal', { id, step, data }, options)

describe('a signal step', () => {
  it('waits, refuses data that fails the schema, and then takes valid data', async () => {
    const id = await cluster.start(payment)
    await cluster.reach(id, 'waiting')
    await expect(signal(id, { amount: 'ten' })).rejects.toMatchObject({
      code: 'bad-request',
      message: expect.stringMatching(/still waits.*amount.*must be number/),
    })
    await signal(id, { amount: 10 })
    expect((await cluster.reach(id)).outputs).toEqual({ amount: 10 })
  })

  it('keeps a large early signal across the loss of the owner', async () => {
    cluster = await startWorkflows({ nodes: 3 })
    const id = await cluster.start({ ...payment, steps: { ...payment.steps, order: { sleepMs: '15s' } } })
    const data = { amount: 3, note: 'x'.repeat(50_000) }
    expect((await signal(id, data)).steps.paid).toMatchObject({ status: 'pending', signalled: true })
    cluster.kill(cluster.tables.runs.get(id).owner.node)
    expect((await cluster.reach(id)).steps.paid.output).toEqual(data)
  })

  it('acknowledges a repeat and refuses other data, before and after the step', async () => {
    const id = await cluster.start(payment)
    await signal(id, { amount: 1 })
    for (const isLate of [false, true]) {
      if (isLate) await cluster.reach(id)
      await signal(id, { amount: 1 })
      await expect(signal(id, { amount: 2 })).rejects.toThrow('already received a signal with other data')
    }
    expect(cluster.keys()).toEqual(['order', 'ship'])
  })

  it.each([
    ['small', 1, {}],
    ['large', 50_000, {}],
    ['sealed', 1, { inputs: { properties: { token: { writeOnly: true, default: 'a long secret' } } } }],
  ])('acknowledges a %s repeat whose members come in another order', async (_, length, more) => {
    const id = await cluster.start({ ...payment, ...more })
    const note = 'x'.repeat(length)
    await signal(id, { note, amount: 1, payer: { b: [1, 2], a: 0 } })
    await signal(id, { amount: 1, payer: { a: 0, b: [1, 2] }, note })
    await expect(signal(id, { amount: 1, payer: { a: 0, b: [2, 1] }, note })).rejects.toThrow('other data')
    expect(Object.keys((await cluster.reach(id)).steps.paid.output)).toEqual(['note', 'amount', 'payer'])
  })

  it('refuses a signal after its timeout', async () => {
    const { id, error } = await cluster.run({ steps: { paid: { signal: {}, timeoutMs: '20s' } } })
    expect(error).toMatchObject({ code: 'timeout', message: 'the signal timed out after 20000 ms' })
    await expect(signal(id, 1)).rejects.toMatchObject({ code: 'conflict' })
  })

  it('takes one signal per item, in any order', async () => {
    const id = await cluster.start({
      steps: { paid: { signal: {}, forEach: ['a', 'b'], concurrencyMax: 1 } },
      outputs: '${{ steps.paid.output }}',
    })
    await cluster.reach(id, 'waiting')
    await expect(signal(id, 0)).rejects.toThrow('name the item, as in "paid[0]"')
    await expect(signal(id, 0, 'paid[2]')).rejects.toMatchObject({ code: 'conflict' })
    await expect(signal(id, 0, 'payed')).rejects.toThrow('not a signal step; use one of paid')
    await signal(id, false, 'paid[1]')
    await signal(id, 'first', 'paid[0]')
    expect((await cluster.reach(id)).outputs).toEqual(['first', false])
  })

  it.each(seedsOf(3))('uses the one acknowledged signal despite faults (seed %i)', async (seed) => {
    cluster = await startWorkflows({ seed, nodes: 3 })
    const id = await cluster.start({
      steps: { nap: { sleepMs: cluster.random.below(3000) }, paid: { signal: {}, dependsOn: 'nap' } },
    })
    const losses = Object.assign(injectLosses(cluster.cluster), { percent: 15 })
    const acknowledged = new Set()
    for (let round = 0; round < 6 || acknowledged.size === 0; round++) {
      for (const node of runningMachines(cluster.cluster))
        cluster.invoke('run.signal', { id, data: node.id }, { node }).then(
          () => acknowledged.add(node.id),
          () => undefined,
        )
      await cluster.advance(cluster.random.below(1500))
      if (round < 3) cluster.restart(cluster.tables.runs.get(id).owner.node)
    }
    losses.percent = 0
    expect([(await cluster.reach(id)).steps.paid.output]).toEqual([...acknowledged])
  })
})

describe('an approval', () => {
  it('passes validated data on, with its defaults', async () => {
    const withDefault = { ...schema, properties: { ...schema.properties, currency: { default: 'EUR' } } }
    const id = await cluster.start({ steps: { review: { approval: { schema: withDefault } } } })
    await cluster.reach(id, 'waiting')
    await expect(cluster.call('run.approve', { id })).rejects.toThrow(/still waits.*amount/)
    await cluster.call('run.approve', { id, data: { amount: 5 } })
    const { output } = (await cluster.reach(id)).steps.review
    expect(output).toEqual({ approved: true, by: null, comment: null, data: { amount: 5, currency: 'EUR' } })
  })
})

describe('signalUrl()', () => {
  const submit = { tool: 't', arguments: { url: '${{ signalUrl("done") }}' } }
  const urls = () => cluster.effects.flatMap(({ args }) => args.url ?? [])
  function post(url, body) {
    const [id, step, token] = url.split('/').slice(-3).map(decodeURIComponent)
    return cluster.call('signal.receive', { id, step, token, body })
  }

  it('signals its own step of its own run, and nothing else', async () => {
    const definition = { steps: { submit, done: { signal: {} }, other: { signal: {} } } }
    const [id, second] = [await cluster.start(definition), await cluster.start(definition)]
    await cluster.reach(id, 'waiting')
    const url = urls().find((each) => each.includes(id))
    expect(url).toMatch(`https://quorate.test/v1/signals/${id}/done/`)
    for (const wrong of [
      url.replace('/done/', '/other/'),
      url.replace(id, second),
      url.slice(0, -1),
      url.replace('_0_', '_1_'),
    ])
      await expect(post(wrong, '1')).rejects.toMatchObject({ code: 'not-found' })
    await expect(post(url, '{"a":')).rejects.toThrow('must be JSON')
    expect(await post(url, '{"a":1}')).toEqual({ accepted: true, repeated: false })
    expect(await post(url, '{ "a": 1 }')).toEqual({ accepted: true, repeated: true })
    expect((await cluster.call('run.show', { id })).steps.done.output).toEqual({ a: 1 })
  })

  it('is hidden from a reader who may not signal', async () => {
    cluster = await startWorkflows({ roles: { viewer: 'viewer' } })
    const id = await cluster.start({ steps: { submit, done: { signal: {} } } })
    await cluster.reach(id, 'waiting')
    const shown = (name, input, role) => cluster.call(name, input, cluster.as(role)).then(JSON.stringify)
    for (const [name, input] of [
      ['run.show', { id }],
      ['run.step', { id, step: 'submit' }],
    ]) {
      expect(await shown(name, input, 'admin')).toContain(urls()[0])
      expect(await shown(name, input, 'viewer')).not.toContain('qsig_')
    }
  })

  it('refuses a step that takes no signal when the workflow is applied', async () => {
    await expect(cluster.apply({ steps: { submit } })).rejects.toThrow('"done" is not a signal step')
  })

  /** Signals early, lets a later step fail, and retries the run. */
  async function retryAfterEarlySignal(options) {
    cluster.serve = ({ tool }) => ({ content: [], isError: tool === 'check' })
    const check = { tool: 'check', arguments: { ms: 3000 }, dependsOn: 'submit' }
    const id = await cluster.start({
      steps: { submit: { ...submit, ...options }, check, done: { signal: {}, dependsOn: 'check' } },
    })
    await cluster.until(() => urls().length === 1)
    await post(urls()[0], '"first"')
    await cluster.reach(id)
    cluster.serve = () => ({ content: [] })
    await cluster.call('run.retry', { id })
    return id
  }

  it('a retry keeps the early signal of a job that stays', async () => {
    const id = await retryAfterEarlySignal({})
    expect((await cluster.reach(id)).steps.done.output).toBe('first')
  })

  it('a retry drops the early signal and the URL of a job that was undone', async () => {
    const id = await retryAfterEarlySignal({ compensate: { tool: 'undo' } })
    await cluster.reach(id, 'waiting')
    await expect(post(urls()[0], '"first"')).rejects.toThrow('the run was retried')
    await post(urls()[1], '"second"')
    expect((await cluster.reach(id)).steps.done.output).toBe('second')
  })
})
