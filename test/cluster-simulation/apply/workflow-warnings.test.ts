import { expect, it } from 'vitest'
import { note, withTeam } from '../workflows/team.ts'
import { apply } from './applying.ts'

it('warns of mistakes in each of several workflows, but not of what the same files bring', () =>
  withTeam({}, async ({ cluster }) => {
    const review = (role) => ({ approval: { roles: [role] } })
    const inputs = { type: 'object', properties: { year: {} } }
    const documents = [
      { mcpServers: { fresh: { command: 's' } }, auth: { roles: { legal: { tools: ['s__note'] } } } },
      { name: 'one', expose: { waitMs: 0 }, steps: { a: note('a'), b: review('finanse'), c: review('legal') } },
      { name: 'two', inputs, steps: { a: { tool: 'fresh__note', arguments: { text: '${{ inputs.yaer }}' } } } },
      { name: 'three', steps: { a: { workflow: 'one' } } },
      { name: 'four', steps: { a: { tool: 'workflows__one' } } },
    ]
    const { warnings } = await apply(cluster, documents, { onlyCompares: true })
    expect(warnings.filter((text) => text.includes('steps.'))).toEqual([
      expect.stringContaining('"finanse"'),
      expect.stringContaining('"yaer"'),
    ])
  }))
