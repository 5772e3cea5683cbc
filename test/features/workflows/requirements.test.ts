import { expect, it } from 'vitest'
import { parseWorkflow } from '../../../src/features/workflows/definition/parse.ts'
import { makeTools } from '../../../src/features/workflows/executor/tools.ts'

/** The server `ml` has the tool `train`, which requires `required`. `listed` maps public names to `SERVER/TOOL`. */
function requiresOf(required, listed: Record<string, string>) {
  const entries = Object.entries(listed).map(([name, id]) => ({
    name,
    server: id.split('/')[0],
    own: id.split('/')[1],
  }))
  const tools = makeTools({
    catalog: () => ({ all: { tools: { entries, find: (name) => entries.find((entry) => entry.name === name) } } }),
    registered: () => new Map([['ml', { policy: { tools: { train: { requires: [required] } } } }]]),
  })
  return (tool) => tools.requires(tool)
}

const edgesOf = (steps, requires) => parseWorkflow(JSON.stringify({ name: 'w', steps }), { requires }).edges.steps

it.each([
  ['a public name', 'db__clean', 'ml__train', 'db__clean', { ml__train: 'ml/train', db__clean: 'db/clean' }],
  ['a tool of the same server', 'clean', 'ml__train', 'ml__clean', { ml__train: 'ml/train', ml__clean: 'ml/clean' }],
  ['a tool listed without its prefix', 'db__clean', 'train', 'clean', { train: 'ml/train', clean: 'db/clean' }],
  ['a server that is still starting', 'clean', 'ml__train', 'ml__clean', {}],
  ['unprefixed servers that are still starting', 'db__clean', 'train', 'clean', {}],
])('orders steps by a requirement on %s', (_, required, train, clean, listed) => {
  expect(edgesOf({ a: { tool: train }, b: { tool: clean } }, requiresOf(required, listed)).get('a')).toEqual(['b'])
})

it('finds no cycle in two branches that each call the required tool again', () => {
  const steps = {
    first: { tool: 'clean' },
    a: { tool: 'train' },
    b: { tool: 'train' },
    afterA: { tool: 'clean', dependsOn: 'a' },
    afterB: { tool: 'clean', dependsOn: 'b' },
  }
  const edges = edgesOf(steps, (tool) => (tool === 'train' ? ['clean'] : []))
  for (const step of ['a', 'b']) expect(edges.get(step)).toContain('first')
})
