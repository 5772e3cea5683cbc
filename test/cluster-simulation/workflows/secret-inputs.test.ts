import { beforeEach, describe, expect, it } from 'vitest'
import { splitSecrets } from '../../../src/features/workflows/definition/secret-inputs.ts'
import { startWorkflows } from './workflow-cluster.ts'

let cluster
beforeEach(async () => {
  cluster = await startWorkflows()
})

const token = 'tok-4f9a1c77e2b0'
const secret = { writeOnly: true }
const inputs = { type: 'object', properties: { token: secret, pin: secret, user: { type: 'string' } } }
const given = { token, pin: 4711, user: 'ada' }

/** Everything that the cluster stores, in its tables and on its disks. */
function stored() {
  const records = Object.values(cluster.tables).map((table) => JSON.stringify(table.entries()))
  const files = cluster.nodes.flatMap(({ disk, dataDir }) => [...disk.system.walk(dataDir)])
  return [...records, ...files.map(([, { content }]) => String(content))].join('\n')
}

describe('a writeOnly input', () => {
  it('reaches the tool, also after a change of owner, but is neither stored nor shown', async () => {
    cluster = await startWorkflows({ nodes: 3 })
    const padding = 'x'.repeat(10_000)
    const steps = {
      review: { approval: { message: 'Use ${{ inputs.token }}?' } },
      header: { value: 'Bearer ${{ inputs.token }}', dependsOn: 'review' },
      small: { tool: 't', arguments: { auth: '${{ steps.header.output }}', pin: '${{ inputs.pin }}' } },
      large: { tool: 't', arguments: { auth: '${{ steps.small.output.auth }}', padding: '${{ inputs.padding }}' } },
    }
    const id = await cluster.start(
      { inputs, steps, outputs: { auth: '${{ steps.large.output.auth }}' } },
      { ...given, padding },
    )
    await cluster.reach(id, 'waiting')
    cluster.kill(cluster.tables.runs.get(id).owner.node)
    const approved = await cluster.call('run.approve', { id })
    const run = await cluster.reach(id)

    expect(cluster.effects[0].args).toEqual({ auth: `Bearer ${token}`, pin: 4711 })
    expect(cluster.effects[1].args.auth).toBe(`Bearer ${token}`)
    expect(run.inputs).toEqual({ token: '[redacted]', pin: '[redacted]', user: 'ada', padding })
    expect(run.outputs).toEqual({ auth: 'Bearer [redacted]' })
    expect(run.steps.small.input.pin).toBe('[redacted]')
    expect(approved.steps.review.message).toBe('Use [redacted]?')
    expect(JSON.stringify([run, await cluster.call('run.step', { id, step: 'large' })])).not.toContain(token)
    expect(stored()).not.toContain(token)
    expect(stored()).not.toContain('x'.repeat(100))
  })

  it('is masked in errors, in any encoding, and in a child run', async () => {
    const text = `refused ${token} and ${Buffer.from(token).toString('base64')}`
    cluster.serve = () => ({ isError: true, content: [{ type: 'text', text }] })
    await cluster.apply({ name: 'child', steps: { call: { tool: 't', arguments: { key: '${{ inputs.key }}' } } } })
    const steps = { child: { workflow: 'child', inputs: { key: '${{ inputs.token }}' } } }
    const run = await cluster.run({ inputs, steps }, given)
    const child = await cluster.call('run.show', { id: run.steps.child.childRun })

    expect(cluster.effects[0].args).toEqual({ key: token })
    expect(child.inputs).toEqual({ key: '[redacted]' })
    expect(child.error.message).toMatch(/^refused \[redacted\] and \[redacted\]/)
    expect(JSON.stringify([run, child, await cluster.call('run.list', {})]) + stored()).not.toContain(token)
  })

  it('stays sealed through a retry on the latest version', async () => {
    const definition = (fail) => ({
      inputs,
      steps: { a: { tool: 't', arguments: { fail, key: '${{ inputs.token }}' } } },
    })
    const { id } = await cluster.run(definition(true), given)
    await cluster.apply(definition(false))
    await cluster.call('run.retry', { id, version: 'latest' })
    expect((await cluster.reach(id)).status).toBe('succeeded')
    expect(cluster.effects[1].args.key).toBe(token)
    expect(stored()).not.toContain(token)
  })

  it.each([
    [{ properties: { db: { properties: { password: secret } } } }, { db: { password: 'p', host: 'h' } }],
    [{ properties: { keys: { items: secret } } }, { keys: ['p'], host: 'h' }],
    [{ properties: { pair: { prefixItems: [{}, secret] } } }, { pair: ['h', 'p'] }],
    [
      { properties: { host: {} }, additionalProperties: secret },
      { host: 'h', other: 'p' },
    ],
    [
      { properties: { key: { $ref: '#/$defs/key' } }, $defs: { key: secret } },
      { key: 'p', host: 'h' },
    ],
    [{ oneOf: [{ properties: { key: { anyOf: [secret] } } }] }, { key: 'p', host: 'h' }],
    [{ properties: { key: secret, next: { $ref: '#' } } }, { next: { key: 'p' }, host: 'h' }],
  ])('is found under %j', (schema, value) => {
    const { shown, secrets } = splitSecrets({ inputs: schema }, value)
    expect(secrets).toEqual(['p'])
    expect(JSON.stringify(shown)).toBe(JSON.stringify(value).replace('"p"', '"[redacted]"'))
  })
})

it('finds the secrets of a long list whose schema has many branches', () => {
  const anyOf = Array.from({ length: 1500 }, (_, at) => ({ properties: { [`p${at}`]: { writeOnly: at === 7 } } }))
  const rows = Array.from({ length: 100_000 }, (_, at) => (at === 5 ? { p7: 'secret', p8: 'shown' } : { p1: at }))
  expect(splitSecrets({ inputs: { items: { anyOf } } }, rows).secrets).toEqual(['secret'])
})
