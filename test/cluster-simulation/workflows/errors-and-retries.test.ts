import { beforeEach, describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

let cluster
/** The tools that return an error. */
let failing
beforeEach(() => useCluster())

async function useCluster(options?) {
  cluster = await startWorkflows(options)
  failing = new Set(['fail'])
  cluster.serve = ({ tool, args }) =>
    failing.has(tool) || args.fail === true
      ? { content: [{ type: 'text', text: args.message ?? 'broken' }], isError: true }
      : { structuredContent: { ...args, serial: callsOf(tool).length } }
}

const callsOf = (tool) => cluster.effects.filter((effect) => effect.tool === tool)
const tools = () => cluster.effects.map(({ tool }) => tool)
const compensate = { tool: 'undo' }

describe('continueOnError', () => {
  it('lets later steps branch on the failure of every kind of step', async () => {
    await cluster.apply({ name: 'child', steps: { a: { tool: 'fail' } } })
    const kinds = {
      call: { tool: 'fail' },
      child: { workflow: 'child' },
      nap: { sleepMs: 5000, timeoutMs: 10 },
      review: { approval: {} },
      event: { signal: {}, timeoutMs: 10 },
      named: { value: '${{ inputs.missing }}' },
    }
    const steps = Object.fromEntries(
      Object.entries(kinds).map(([name, step]) => [name, { ...step, continueOnError: true }]),
    )
    const id = await cluster.start({
      steps: {
        ...steps,
        first: { tool: 'create', compensate },
        publish: { tool: 'publish', when: 'steps.review.status == "succeeded"' },
        archive: { tool: 'archive', when: 'steps.review.status == "failed"' },
      },
      finally: { cleanup: { tool: 'fail', continueOnError: true } },
      outputs: {
        codes: Object.keys(kinds).map((name) => `\${{ steps.${name}.error.code }}`),
        output: '${{ steps.call.output }}',
      },
    })
    await cluster.reach(id, 'waiting')
    await cluster.call('run.reject', { id })
    const run = await cluster.reach(id)
    expect(run).toMatchObject({ status: 'succeeded', error: undefined })
    const codes = ['tool-error', 'child-failed', 'timeout', 'rejected', 'timeout', 'bad-value']
    expect(run.outputs).toEqual({ codes, output: null })
    expect(tools().filter((tool) => tool !== 'fail')).toEqual(['create', 'archive'])
  })

  it('runs the remaining items, and shows which ones failed', async () => {
    const each = { forEach: [1, 2, 3], concurrencyMax: 1, continueOnError: true }
    const run = await cluster.run({
      steps: { send: { tool: 'send', arguments: { fail: '${{ item == 2 }}' }, ...each } },
      outputs: {
        status: '${{ steps.send.status }}',
        sent: '${{ steps.send.output.map(each, each != null) }}',
        failed:
          '${{ steps.send.items.filter(each, each.status == "failed").map(each, [each.item, each.error.message]) }}',
      },
    })
    expect(run.outputs).toEqual({ status: 'failed', sent: [true, false, true], failed: [[2, 'broken']] })
  })

  it('undoes the items that succeeded when a later step fails, and does not cover a compensation', async () => {
    failing.add('undo')
    const send = {
      tool: 'send',
      forEach: [1, 2],
      arguments: { fail: '${{ item == 2 }}' },
      continueOnError: true,
      compensate,
    }
    const run = await cluster.run({ steps: { send, last: { tool: 'fail', dependsOn: 'send' } } })
    expect([run.status, cluster.keys().at(-1)]).toEqual(['compensation-failed', 'send[0]:compensate'])
  })

  it('does not cover a child whose rollback is incomplete', async () => {
    failing.add('undo')
    await cluster.apply({ name: 'child', steps: { a: { tool: 'a', compensate }, b: { tool: 'fail', dependsOn: 'a' } } })
    const run = await cluster.run({
      steps: { child: { workflow: 'child', continueOnError: true }, next: { tool: 'next', dependsOn: 'child' } },
    })
    expect([run.status, run.steps.next.status]).toEqual(['compensation-failed', 'pending'])
  })
})

describe('retry.when', () => {
  const step = (message, when) => ({ tool: 'fail', arguments: { message }, retry: { maxAttempts: 4, when } })

  it.each([
    ['busy', 'error.message.contains("busy")', 4],
    ['denied', 'error.message.contains("busy")', 1],
    ['busy', 'attempt < 2 && error.code == "tool-error" && result.isError', 2],
  ])('an error "%s" under %s makes %i attempts', async (message, when, attempts) => {
    const run = await cluster.run({ steps: { a: step(message, when) } })
    expect(run.steps.a).toMatchObject({ attempts, error: { code: 'tool-error', message } })
  })

  it("keeps the call's error if the condition cannot be evaluated", async () => {
    const run = await cluster.run({ steps: { a: step('busy', 'error.nothing') } })
    expect(run.error).toMatchObject({ code: 'tool-error', message: expect.stringMatching(/^busy .*retry\.when/) })
  })
})

describe('run retry', () => {
  const provision = {
    create: { tool: 'create', compensate },
    harden: { tool: 'harden', dependsOn: 'create' },
    other: { tool: 'other' },
    publish: { tool: 'fail', dependsOn: ['harden', 'other'] },
  }
  async function retry(id, options = {}) {
    failing.clear()
    const { rerun } = await cluster.call('run.retry', { id, confirm: true, ...options })
    return { ...(await cluster.reach(id)), rerun }
  }

  it('asks for an approval that the earlier result had skipped', async () => {
    const { id } = await cluster.run({
      steps: {
        quote: { tool: 'quote', compensate },
        review: { approval: {}, when: 'steps.quote.output.serial * 900 > 1000' },
        pay: { tool: 'fail', dependsOn: 'review' },
      },
    })
    await cluster.call('run.retry', { id })
    expect((await cluster.reach(id, 'waiting')).steps.review.status).toBe('waiting')
    expect(callsOf('fail')).toHaveLength(1)
  })

  it('repeats what depends on an undone step under a new key, and keeps the rest', async () => {
    const { id } = await cluster.run({ steps: provision })
    expect(await cluster.call('run.retry', { id, dryRun: true })).toMatchObject({ status: 'compensated' })
    expect(await retry(id)).toMatchObject({ status: 'succeeded', rerun: ['create', 'harden', 'publish'] })
    expect(cluster.keys().slice(5)).toEqual(['create/round-1', 'harden/round-1', 'publish'])
  })

  it('keeps a step on request, but not one that was undone, failed or does not exist', async () => {
    const { id } = await cluster.run({ steps: provision })
    for (const [step, message] of [
      ['create', /was undone/],
      ['publish', /did not finish/],
      ['hardn', /"harden"/],
    ])
      await expect(cluster.call('run.retry', { id, keep: [step] })).rejects.toThrow(message)
    expect(await retry(id, { keep: ['harden'] })).toMatchObject({ status: 'succeeded', rerun: ['create', 'publish'] })
    expect(callsOf('harden')).toHaveLength(1)
  })

  it('repeats outdated items, also of a changed list, and outdated steps within a child', async () => {
    const harden = { tool: 'harden', forEach: '[steps.create.output.serial]', arguments: { machine: '${{ item }}' } }
    await cluster.apply({ name: 'child', steps: { ...provision, harden } })
    const { id } = await cluster.run({ steps: { child: { workflow: 'child' } } })
    expect((await retry(id)).status).toBe('succeeded')
    expect(callsOf('harden').map(({ args }) => args.machine)).toEqual([1, 2])
    expect(callsOf('other')).toHaveLength(1)
  })

  it('keeps a failure that the run continued on', async () => {
    const { id } = await cluster.run({
      steps: {
        notify: { tool: 'fail', continueOnError: true },
        fallback: { tool: 'fallback', when: 'steps.notify.status == "failed"' },
        last: { tool: 'fail', dependsOn: 'fallback' },
      },
    })
    expect(await retry(id)).toMatchObject({
      status: 'succeeded',
      rerun: ['last'],
      steps: { notify: { status: 'failed' } },
    })
  })

  it('drops an early signal about a result that it replaces', async () => {
    const id = await cluster.start({
      steps: {
        job: { tool: 'job', compensate },
        check: { tool: 'fail', arguments: { ms: 1000 }, dependsOn: 'job' },
        done: { signal: {}, dependsOn: 'check' },
      },
    })
    await cluster.call('run.signal', { id, data: 'first job' })
    await cluster.reach(id)
    failing.clear()
    await cluster.call('run.retry', { id })
    await cluster.advance(5000)
    expect(cluster.tables.tasks.get(`${id}/done`)).toMatchObject({ status: 'waiting', round: 1 })
  })

  describe('--latest', () => {
    const broken = { tool: 'last', arguments: { n: '${{ steps.changed.output.nope }}' } }
    const mended = { tool: 'last', arguments: { n: '${{ inputs.n }}' }, dependsOn: 'changed' }
    const inputs = { type: 'object', properties: { n: { default: 7 } } }

    it('keeps the unchanged finished steps, and follows every other change', async () => {
      const same = { tool: 'same' }
      const changed = { tool: 'changed', dependsOn: 'same' }
      const { id } = await cluster.run({ steps: { same, changed, gone: { tool: 'gone' }, last: broken } })
      const steps = {
        same: { ...same, timeoutMs: 99 },
        changed: { ...changed, forEach: [1] },
        added: { tool: 'added' },
        last: mended,
      }
      await cluster.apply({ inputs, steps })
      expect(await retry(id)).toMatchObject({ status: 'failed', version: 1 })
      const run = await retry(id, { version: 'latest' })
      expect(run).toMatchObject({ status: 'succeeded', version: 2, rerun: ['changed', 'last'], inputs: { n: 7 } })
      expect(tools().slice(3).toSorted()).toEqual(['added', 'changed', 'last'])
      expect(cluster.tables.definitions.size).toBe(1)
    })

    it("is refused to an operator, whose steps would act as the run's principal", async () => {
      await useCluster({ roles: { a: 'operator', b: 'operator', c: 'admin' } })
      const { as } = cluster
      await cluster.apply({ steps: { a: { tool: 'fail' } } })
      const { id } = await cluster.call('workflow.run', { name: 'w', wait: true }, as('a'))
      const input = { id, version: 'latest', dryRun: true }
      await expect(cluster.call('run.retry', input, as('b'))).rejects.toMatchObject({ code: 'denied' })
      for (const allowed of [as('a'), as('c')])
        expect((await cluster.call('run.retry', input, allowed)).rerun).toEqual(['a'])
    })

    it('reaches a mended child', async () => {
      const changed = { tool: 'changed' }
      await cluster.apply({ name: 'child', steps: { changed, last: broken } })
      const { id } = await cluster.run({ steps: { child: { workflow: 'child' } } })
      await cluster.apply({ name: 'child', inputs, steps: { changed, last: mended } })
      expect((await retry(id, { version: 'latest' })).status).toBe('succeeded')
      expect(tools()).toEqual(['changed', 'last'])
    })

    it('finishes a rollback with a mended compensation, but not without one', async () => {
      const define = (undo) => ({ steps: { a: { tool: 'a', compensate: undo }, b: { tool: 'fail', dependsOn: 'a' } } })
      const { id } = await cluster.run(define({ tool: 'undo', arguments: { n: '${{ output.nope }}' } }))
      await cluster.apply(define(undefined))
      await expect(retry(id, { version: 'latest' })).rejects.toThrow(/removes its compensation/)
      await cluster.apply(define(compensate))
      expect(await retry(id, { version: 'latest' })).toMatchObject({ status: 'compensated', rerun: ['a:compensate'] })
    })

    it('refuses inputs that no longer fit, and a change to a step that is still in effect', async () => {
      const { id } = await cluster.run({ steps: { a: { tool: 'a', compensate } }, finally: { z: { tool: 'fail' } } })
      await cluster.apply({ inputs: { type: 'object', required: ['n'] }, steps: { a: { tool: 'a', compensate } } })
      await expect(retry(id, { version: 'latest' })).rejects.toThrow(/required property 'n'/)
      await cluster.apply({ steps: { a: { tool: 'b', compensate } } })
      await expect(retry(id, { version: 'latest' })).rejects.toThrow(/"a" is still in effect/)
      expect((await retry(id, { version: 'latest', keep: ['a'] })).status).toBe('succeeded')
    })
  })
})
