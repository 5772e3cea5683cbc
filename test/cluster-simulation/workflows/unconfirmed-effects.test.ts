import { beforeEach, describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'
import { limits } from '../world/cluster.ts'

let cluster
beforeEach(async () => {
  cluster = await startWorkflows()
  answerPay(() => 'unknown')
})

const answerPay = (answer) => (cluster.serve = ({ tool }) => (tool === 'pay' ? answer() : {}))
const compensate = { tool: 'undo' }
const saga = (pay, action: object = { tool: 'pay' }) => ({
  steps: { book: { tool: 't', compensate }, pay: { ...action, dependsOn: 'book', compensate, ...pay } },
})
const undone = () => cluster.keys().flatMap((key) => /(.*):compensate/.exec(key)?.[1] ?? [])

describe('rolling back a step of unknown outcome', () => {
  it.each([
    [{ onUnknown: 'fail' }, 'run.retry', {}, ['pay', 'book']],
    [{ idempotent: true }, 'run.resolve', { outcome: 'succeeded' }, ['book']],
    [{ onUnknown: 'fail', forEach: [1] }, 'run.retry', {}, ['pay[0]', 'book']],
  ])('stops at a step with %j until %s', async (options, operation, input, expected) => {
    const { id, status, steps } = await cluster.run(saga(options))
    expect([status, steps.pay.compensation?.error.code, undone()]).toEqual([
      'compensation-failed',
      'outcome-unknown',
      [],
    ])
    await cluster.call(operation, { id, ...input })
    expect([(await cluster.reach(id)).status, undone()]).toEqual(['compensated', expected])
  })

  it('does not take the error of a later attempt as proof that nothing happened', async () => {
    answerPay(() => (cluster.effects.length === 2 ? 'unknown' : { isError: true }))
    expect((await cluster.run(saga({ idempotent: true }))).status).toBe('compensation-failed')
  })

  it.each([
    ['run.cancel', {}, 'compensation-failed', []],
    ['run.resolve', { outcome: 'failed' }, 'compensated', ['book']],
  ])('ends a paused run after %s %j as %s', async (operation, input, status, expected) => {
    const { id } = await cluster.reach(await cluster.start(saga({})), 'paused')
    await cluster.call(operation, { id, ...input })
    expect([(await cluster.reach(id)).status, undone()]).toEqual([status, expected])
  })

  it('completes when a node that was cut off reports that the call failed', async () => {
    cluster = await startWorkflows({ nodes: 3 })
    await cluster.serveOn(['n3'])
    answerPay(() => ({ isError: true }))
    const id = await cluster.start(saga({ arguments: { ms: 1000 } }))
    await cluster.until(() => cluster.effects.length === 2)
    cluster.cut('n3')
    await cluster.reach(id, 'paused')
    cluster.connect('n3')
    expect([(await cluster.reach(id)).status, undone()]).toEqual(['compensated', ['book']])
  })

  it.each([
    [compensate, undefined, 'charge'],
    [compensate, compensate, 'pay'],
    [undefined, compensate, 'pay'],
  ])('stops the parent too (child compensates with %j, parent with %j)', async (inner, outer, first) => {
    await cluster.apply({ name: 'child', steps: { charge: { tool: 'pay', onUnknown: 'fail', compensate: inner } } })
    const { id, status } = await cluster.run(saga({ compensate: outer }, { workflow: 'child' }))
    expect([status, undone()]).toEqual(['compensation-failed', []])
    await cluster.call('run.retry', { id })
    expect([(await cluster.reach(id)).status, undone()]).toEqual(['compensated', [first, 'book']])
  })
})

describe('rolling back a step whose result was too large', () => {
  it.each([
    ['compensates it', false, {}, 'compensated', ['pay', 'book']],
    ['never passes null for its output', false, { path: 'files/${{ output }}' }, 'compensation-failed', []],
    ['leaves out a call that failed', true, {}, 'compensated', ['book']],
  ])('%s', async (_, isError, args, status, expected) => {
    answerPay(() => ({ isError, structuredContent: { text: 'x'.repeat(limits.valueBytes) } }))
    const run = await cluster.run(saga({ compensate: { tool: 'undo', arguments: args } }))
    expect([run.status, undone()]).toEqual([status, expected])
  })
})
