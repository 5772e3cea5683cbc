import { expect, it } from 'vitest'
import { levelOf } from '../../../src/model/cluster/feature-level.ts'
import { simulate } from '../world/cluster.ts'

const steps = {
  first: { tool: 'desk__note', arguments: { word: 'first', waitMs: 1000 } },
  second: { tool: 'desk__note', arguments: { word: 'second' }, dependsOn: ['first'] },
}

it.each([
  ['its own step', steps],
  ["a child's step", { child: { workflow: 'notes' } }],
])('denies %s to a one-off run from below level 5, once another key has the name of its revoked key', (_, ownSteps) => {
  const words = []
  const desk = (process) => ({
    tools: { note: ({ word, waitMs = 0 }) => (words.push(word), process.sleep(waitMs).then(() => 'noted')) },
  })
  const config = { cluster: { featureLevelMax: levelOf.runBounds - 1 } }
  return simulate({ nodes: 1, scripts: { desk }, config }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'desk', command: 'desk' })
    await cluster.serverWhen('desk', ({ isServing }) => isServing)
    await cluster.admin('PUT /workflows/notes', { steps })
    const hire = () => cluster.admin('POST /keys', { name: 'ada', roles: ['operator'] })
    const { key } = await hire()
    await cluster.must(key, 'POST /runs', { definition: { name: 'once', steps: ownSteps } })
    await cluster.waitFor('the first step', () => words.length > 0)
    await cluster.admin('DELETE /keys/ada')
    await hire()
    await cluster.time.sleep(10_000)
    expect(words).toEqual(['first'])
  })
})
