/** Three nodes with 384 MiB heaps, and one key that stores as much as it can. */
import { gzipSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { headerOf } from '../../src/features/servers/volumes/tar.ts'

const keyOf = (name) => `greedy-${name}-0123456789`
let cluster

async function post(name, path, body, type = 'application/json') {
  const headers = { authorization: `Bearer ${keyOf(name)}`, 'content-type': type, 'x-request-timeout-ms': '60000' }
  const sent = Buffer.isBuffer(body) ? body : JSON.stringify(body)
  const response = await fetch(cluster.nodes[0].url + path, { method: 'POST', headers, body: sent })
  return { status: response.status, body: await response.json() }
}

async function expectOthersServed() {
  const { body } = await post('modest', '/v1/runs', { definition: { steps: { a: { value: 1 } } }, wait: true })
  expect([body.status, ...cluster.nodes.map(({ isRunning }) => isRunning)]).toEqual(['succeeded', true, true, true])
}

describe('one greedy key', { timeout: 300_000 }, () => {
  beforeAll(async () => {
    const roles = { admin: 'admin', greedy: 'client', modest: 'client' }
    const apiKeys = Object.entries(roles).map(([name, role]) => ({ name, key: keyOf(name), roles: [role] }))
    const config = { auth: { apiKeys }, registry: { allowCommands: true } }
    cluster = await startLocalCluster({ nodes: 3, config, nodeArgs: ['--max-old-space-size=384'] })
  }, 120_000)

  afterAll(() => cluster?.stop())

  it('is refused further runs of many small values', async () => {
    const steps = { a: { forEach: '${{ lists.range(1000) }}', value: '${{ inputs.text }}${{ item }}' } }
    const run = { definition: { steps }, inputs: { text: `€${'x'.repeat(4046)}` }, wait: true }
    const outcomes = []
    while (outcomes.length < 60) {
      const { body } = await post('greedy', '/v1/runs', run)
      outcomes.push(body.status ?? body.error.details?.limit ?? body.error.message)
    }
    expect(new Set(outcomes)).toEqual(new Set(['succeeded', 'runBytes']))
    await expectOthersServed()
  })

  it.each([
    ['targets', '', 'x'.repeat(4000)],
    ['paths', `${'x'.repeat(199)}/`.repeat(10), 'x'],
  ])('cannot upload 120,000 links with long %s', async (_, folder, target) => {
    const link = { kind: 'link', target }
    const part = (from) =>
      Buffer.concat(Array.from({ length: 1000 }, (_, n) => headerOf(`${folder}l${from + n}`, link, 0)))
    const archive = Buffer.concat(Array.from({ length: 120 }, (_, n) => gzipSync(part(1000 * n), { level: 1 })))
    const { status, body } = await post('admin', '/v1/packages', archive, 'application/gzip')
    expect([status, body.error.message]).toEqual([413, expect.stringContaining('link targets')])
    await expectOthersServed()
  })
})
