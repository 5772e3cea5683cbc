/**
 * Tests the simulation with mutants (test/simulation/mutants): bugs that are inserted one at a time into a copy of the
 * source. Prints which invariant caught each, and how soon. `--only NAME,NAME` selects mutants, and `--markdown` prints
 * the table as Markdown. Exits with 1 if a mutant survives its budget.
 */
import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { autopilotMutants } from '../test/cluster/autopilot/mutants.ts'
import { gossipMutants } from '../test/cluster/gossip/mutants.ts'
import { huntAll } from '../test/simulation/mutants/hunt.ts'
import type { Hunt } from '../test/simulation/mutants/hunt.ts'
import { mutants as raftMutants } from '../test/simulation/mutants/mutants.ts'
import { printTable } from './lib/table.ts'

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    markdown: { type: 'boolean', default: false },
    'at-once': { type: 'string', default: String(Math.min(4, availableParallelism())) },
  },
})

const mutants = [...raftMutants, ...gossipMutants, ...autopilotMutants]
const names = values.only?.split(',')
const chosen = names === undefined ? mutants : mutants.filter(({ name }) => names.includes(name))
if (chosen.length === 0 || (names !== undefined && chosen.length !== names.length)) {
  console.error(
    `usage: mutants [--only NAME,NAME] [--markdown] [--at-once 2]; names: ${mutants.map(({ name }) => name).join(', ')}`,
  )
  process.exit(2)
}

const hunts = await huntAll(chosen, {
  atOnce: Number(values['at-once']),
  hunted: ({ mutant, caught, seconds }) =>
    console.error(
      `${mutant.name}: ${caught === null ? 'SURVIVES' : `${caught.after}, ${caught.by}`} (${seconds.toFixed(1)} s)`,
    ),
})

const head = ['mutant', 'what is wrong', 'caught by', 'after', 'budget']
const rows = hunts.map(rowOf)
if (values.markdown) for (const row of [head, head.map(() => '---'), ...rows]) console.log(`| ${row.join(' | ')} |`)
else printTable(head, rows)
const survivors = hunts.filter(({ caught }) => caught === null)
console.log(`${hunts.length - survivors.length} of ${hunts.length} caught`)
process.exitCode = survivors.length === 0 ? 0 : 1

function rowOf({ mutant, caught }: Hunt): string[] {
  const { name, what, within } = mutant
  const budget =
    typeof within === 'string' ? within : `${typeof within === 'number' ? within : within.clusterSeeds} seeds`
  return [name, what, caught?.by ?? 'nobody', caught?.after ?? 'survives', budget]
}
