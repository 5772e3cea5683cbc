import { beforeEach, describe, expect, it } from 'vitest'
import { definitionJsonSchema } from '../../../src/features/workflows/definition/schema.ts'
import { startWorkflows } from './workflow-cluster.ts'

let cluster
beforeEach(async () => {
  cluster = await startWorkflows()
})

describe('a value step', () => {
  it('names text, constants, structures and lists without a call', async () => {
    const steps = {
      name: { value: 'report-${{ inputs.year }}' },
      plain: { value: 'hello world' },
      nothing: { value: null },
      doubled: { forEach: [1, 2], value: '${{ item * 2 }}' },
      all: { value: ['name', 'plain', 'nothing', 'doubled'].map((name) => `\${{ steps.${name}.output }}`) },
    }
    const run = await cluster.run({ steps, outputs: '${{ steps.all.output }}' }, { year: 2030 })
    expect(run.outputs).toEqual(['report-2030', 'hello world', null, [2, 4]])
    expect(cluster.effects).toEqual([])
  })

  it('refuses an expression without braces, which would be text', async () => {
    await expect(cluster.apply({ steps: { a: { value: 'inputs.n + 1' } } })).rejects.toThrow('this is plain text')
  })
})

describe('time', () => {
  it('gives now() the time of the log, also after a quiet wait', async () => {
    const steps = { nap: { sleepMs: '2m' }, at: { value: '${{ int(now()) }}', dependsOn: 'nap' } }
    const { createdAt, steps: shown } = await cluster.run({ steps })
    expect(Math.abs(shown.at.output - (createdAt / 1000 + 120))).toBeLessThan(2)
  })

  it('stores durations as milliseconds', async () => {
    const retry = { delayMs: '1.5s', delayMaxMs: '1h30m' }
    const until = { condition: 'true', intervalMs: '250ms' }
    await cluster.apply({ timeoutMs: '7d', steps: { a: { tool: 't', timeoutMs: '2h', retry, until } } })
    expect((await cluster.call('workflow.show', { name: 'w' })).definition).toMatchObject({
      timeoutMs: 604_800_000,
      steps: {
        a: { timeoutMs: 7_200_000, retry: { delayMs: 1500, delayMaxMs: 5_400_000 }, until: { intervalMs: 250 } },
      },
    })
    expect(JSON.stringify(definitionJsonSchema().properties.timeoutMs)).toContain('"string"')
  })

  it('sleeps for a duration that an expression yields', async () => {
    const steps = { a: { sleepMs: 'inputs.wait' }, b: { sleepMs: 'duration("9s")' } }
    const run = await cluster.run({ steps }, { wait: '0.2m' })
    expect([run.steps.a.input, run.steps.b.input]).toEqual([12_000, 9000])
  })

  it.each([
    ['2 hours', 'a duration such as 90s'],
    ['400d', '366d'],
    ['0s', 'from 1 to'],
  ])('refuses the timeout %s', async (timeoutMs, message) => {
    await expect(cluster.apply({ timeoutMs, steps: { a: { tool: 't' } } })).rejects.toThrow(message)
  })
})
