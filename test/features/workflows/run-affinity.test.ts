import { expect, it } from 'vitest'
import { RunAffinity } from '../../../src/features/workflows/runtime/run-affinity.ts'

it("finds a run's replicas in its tasks and its parent's after a change of owner", () => {
  const parent = { id: 'parent' }
  const child = { id: 'child', parent: { run: 'parent', depth: 1 } }
  const tasks = Object.entries({
    'parent/moved': { server: 'notes', node: 'n3', finishedAt: 20 },
    'parent/original': { server: 'notes', node: 'n1', finishedAt: 10 },
    'parent/query': { server: 'sql', node: 'n1', finishedAt: 10 },
    'child/query': { server: 'sql', node: 'n2' },
  })
  const affinity = new RunAffinity(child, {
    specs: new Map([['parent', parent]]),
    tasks: { entries: ({ prefix }) => tasks.filter(([key]) => key.startsWith(prefix)) },
  })
  expect(['notes', 'sql', 'unused'].map((server) => affinity.of(server))).toEqual([
    { key: 'parent', pin: 'n3' },
    { key: 'parent', pin: 'n2' },
    { key: 'parent', pin: undefined },
  ])
})
