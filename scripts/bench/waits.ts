/**
 * What users wait for, each beside the same work done directly, in this build and in the last release. Needs Linux with
 * bubblewrap, Chromium, uv, and the machine's package registries.
 *
 * In each round, each build gets three new nodes with keys and sandboxes, so no install finds a cache. Figures are
 * medians over the rounds.
 *
 * - `--only add,update` selects the waits whose names contain one of these words.
 * - `--alone` omits the last release, and `--rounds` changes the number of rounds.
 * - `--keep DIR` keeps the nodes' data and logs there.
 */
import { parseArgs } from 'node:util'
import { builtCli } from '../lib/node-process.ts'
import { lastRelease, releasedBuild } from '../lib/released-build.ts'
import { median, printTable } from '../lib/table.ts'
import { timed } from './lib/workflow-bed.ts'
import { Bed, type Wait } from './waits/bed.ts'
import { everydayWaits } from './waits/everyday.ts'
import { failoverWait, serverWaits } from './waits/servers.ts'

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    rounds: { type: 'string', default: '3' },
    alone: { type: 'boolean', default: false },
    keep: { type: 'string' },
  },
})
if (!/^[1-9]\d*$/.test(flags.rounds)) throw new Error('--rounds must be a positive integer')

const all = [...everydayWaits, ...serverWaits, failoverWait]
const waits = all.filter(({ name }) => flags.only.split(',').some((word) => name.includes(word)))
if (waits.length === 0) throw new Error(`no wait matches; there are:\n${all.map(({ name }) => name).join('\n')}`)

const builds = new Map([['now', builtCli]])
if (!flags.alone) builds.set(lastRelease.version, (await releasedBuild()).cli)

const times = new Map<string, number[]>()
const note = (key: string, ms: number): unknown => times.getOrInsert(key, []).push(ms)

async function measure(wait: Wait, build: string, bed: Bed): Promise<void> {
  for (let turn = 0; turn < (wait.turns ?? 1); turn += 1) {
    const { through, directly } = await wait.prepare(bed)
    note(`${wait.name}/direct`, await timed(directly))
    note(`${wait.name}/${build}`, await timed(through))
  }
}

for (let round = 0; round < Number(flags.rounds); round += 1)
  for (const [build, cli] of round % 2 === 0 ? builds : [...builds].toReversed()) {
    await using bed = await Bed.start(cli, flags.keep && `${flags.keep}/${build}-${round}`)
    for (const wait of waits) if (build === 'now' || !wait.isNew) await measure(wait, build, bed)
  }

const msOf = ({ name }: Wait, column: string): number => median(times.get(`${name}/${column}`) ?? [])
const cellOf = (ms: number): string => (Number.isNaN(ms) ? '-' : ms.toFixed(ms < 10 ? 1 : 0))
const columns = ['direct', ...[...builds.keys()].toReversed()]
printTable(
  ['wait, ms', 'beside', ...columns, 'now/direct'],
  waits.map((wait) => [
    wait.name,
    wait.beside,
    ...columns.map((column) => cellOf(msOf(wait, column))),
    (msOf(wait, 'now') / msOf(wait, 'direct')).toFixed(2),
  ]),
)
