/** One node with a 384 MiB heap. Every test ends by checking that it still serves, and records its slowest /healthz. */
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { recordDuration } from '../../durations.ts'
import { shapes } from '../../fixtures/json-shapes.mjs'
import { waitFor } from '../../wait.ts'
import { fixture } from '../server-api.ts'

export const keyOf = (role) => `expensive-${role}-0123456789`
export const repeat = (count, make, separator = '') =>
  Array.from({ length: count }, (_, index) => make(index)).join(separator)
export let node
let cluster, probing

export async function send(route, body?, { role = 'admin', headers = {} } = {}) {
  const [method, path] = route.split(' ')
  const response = await fetch(node.url + path, {
    method,
    body: typeof body === 'string' ? body : JSON.stringify(body),
    headers: {
      authorization: `Bearer ${keyOf(role)}`,
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
      'x-request-timeout-ms': '60000',
      ...headers,
    },
  })
  return { status: response.status, headers: response.headers, text: await response.text() }
}

/** The start and the end of the response. Parsing all of it here would delay the probe. */
export const brief = ({ status, text }) => `${status} ${text.slice(0, 1500)} ${text.slice(-1500)}`

export async function run(definition, inputs = '{}', headers = {}) {
  expect(brief(await send('PUT /v1/workflows/w', definition))).toMatch(/^200/)
  return brief(await send('POST /v1/workflows/w/runs?wait=true', `{"inputs":${inputs}}`, { headers }))
}

export const computing = (source) => ({ steps: { a: { sleepMs: 0 } }, outputs: { value: `\${{ ${source} }}` } })
export const reading = (args) => ({
  steps: { a: { tool: 'shaped__make', arguments: args } },
  outputs: { size: '${{ size(steps.a.output) }}' },
})

beforeAll(async () => {
  const server = fixture('shaped')
  const apiKeys = ['admin', 'viewer'].map((name) => ({ name, key: keyOf(name), roles: [name] }))
  cluster = await startLocalCluster({
    nodes: 1,
    // The server makes its large results one after another, so the last of ten calls waits for all.
    servers: { shaped: { ...server, args: [...server.args, 'stdio'], timeoutMs: 280_000 } },
    config: { auth: { apiKeys }, mcp: { builtinTools: 'all' } },
    nodeArgs: ['--max-old-space-size=384'],
  })
  ;[node] = cluster.nodes
  await waitFor('the tool', async () => (await send('GET /v1/tools')).text.includes('shaped__make'), 60_000)
}, 120_000)

afterAll(() => cluster?.stop())

beforeEach(() => {
  const state = { isOver: false, slowestMs: 0, failures: 0 }
  const done = (async () => {
    for (let isLast = false; !isLast; await sleep(20)) {
      isLast = state.isOver
      const startedAt = performance.now()
      const isUp = await fetch(`${node.url}/healthz`).then(
        async (response) => (await response.text(), response.ok),
        () => false,
      )
      state.failures += Number(!isUp)
      state.slowestMs = Math.max(state.slowestMs, performance.now() - startedAt)
    }
  })()
  probing = { state, done }
})

afterEach(async () => {
  probing.state.isOver = true
  await probing.done
  recordDuration(probing.state.slowestMs, 1000)
  if (probing.state.failures > 0) throw new Error('the node did not answer /healthz')
})

/** Sends JSON just under the limits. All shapes take minutes, so test/e2e sends two, and test/faults the others. */
export function testShapes(part: 'common' | 'others'): void {
  const chosen = (common: string) => Object.keys(shapes).filter((name) => (name === common) === (part === 'common'))
  const [ofInputs, ofResults] = [chosen('empty objects'), chosen('new layouts')]

  it.each(ofInputs)('passes as inputs: %s', async (shape) => {
    const definition = { inputs: { minItems: 1, properties: { a: { default: 1 } } }, ...computing('size(inputs)') }
    const headers = { 'idempotency-key': shape.replaceAll(' ', '-') }
    expect(await run(definition, shapes[shape](999_900), headers)).toMatch(/^200.*"status":"succeeded"/)
  })

  it.each(ofResults)('passes as the result of a tool: %s', async (shape) => {
    const values = shape === 'numbers' ? 800_000 : 999_900
    expect(await run(reading({ shape, values, as: 'text' }))).toMatch(/^200.*"status":"succeeded".*"size":\d+/)
  })
}
