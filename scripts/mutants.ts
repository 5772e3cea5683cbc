/**
 * Tests the simulation with mutants (test/consensus-simulation/mutants): bugs that are inserted one at a time into a copy of the
 * source. Prints which invariant caught each, and how soon. `--only NAME,NAME` selects mutants, and `--markdown` prints
 * the table as Markdown. Exits with 1 unless every mutant is caught.
 */
import { availableParallelism } from 'node:os'
import { allMutants as mutants } from '../test/all-mutants.ts'
import { huntAll } from '../test/consensus-simulation/mutants/hunt.ts'
import type { Hunt } from '../test/consensus-simulation/mutants/hunt.ts'
import { commandLine, someOf, wholeNumber } from './lib/command-line.ts'
import { printTable } from './lib/table.ts'

const names = mutants.map(({ name }) => name)
const values = commandLine(
  'mutants',
  'Plant bugs in a copy of the source, one at a time, and check that tests find them.',
)
  .option('--only <names>', 'select mutants, separated by commas', someOf(names))
  .option('--markdown', 'print the table as Markdown')
  .option('--at-once <n>', 'how many to test in parallel', wholeNumber(1), Math.min(4, availableParallelism()))
  .parse()
  .opts<{ only?: string[]; markdown?: true; atOnce: number }>()
const chosen = values.only?.flatMap((wanted) => mutants.filter(({ name }) => name === wanted)) ?? mutants

const hunts = await huntAll(chosen, {
  atOnce: values.atOnce,
  hunted: (hunt) => console.error(`${hunt.mutant.name}: ${verdictOf(hunt)} (${hunt.seconds.toFixed(1)} s)`),
})

const head = ['mutant', 'what is wrong', 'caught by', 'after', 'budget']
const rows = hunts.map(rowOf)
if (values.markdown) for (const row of [head, head.map(() => '---'), ...rows]) console.log(`| ${row.join(' | ')} |`)
else printTable(head, rows)
const survivors = hunts.filter(({ caught }) => caught === null)
console.log(`${hunts.length - survivors.length} of ${hunts.length} caught`)
process.exitCode = survivors.length === 0 ? 0 : 1

function verdictOf({ caught, undecided }: Hunt): string {
  if (caught !== null) return `${caught.after}, ${caught.by}`
  return undecided === undefined ? 'SURVIVES' : `UNDECIDED, ${undecided}`
}

function rowOf({ mutant, caught, undecided }: Hunt): string[] {
  const { name, what, within } = mutant
  const limit =
    typeof within !== 'object' ? within : 'joiningSeeds' in within ? within.joiningSeeds : within.clusterSeeds
  const budget = typeof limit === 'string' ? limit : `${limit} seeds`
  return [
    name,
    what,
    caught?.by ?? 'nobody',
    caught?.after ?? (undecided === undefined ? 'survives' : 'undecided'),
    budget,
  ]
}
