/**
 * The command line of the cluster simulator. `scripts/simulate.ts --cluster` bundles and runs it, and lists its
 * options.
 */
import { readFileSync } from 'node:fs'
import { allExemptions } from './checks/exemptions.ts'
import { questionOf, whyReleaseIsBlocked } from './checks/verdict.ts'
import { coverageTable, hasAll, uncovered, unmet } from './coverage.ts'
import { drawPlan, type Plan } from './plan.ts'
import { play } from './play.ts'
import { shrink } from './shrink.ts'
import { lineText } from './world/cluster.ts'

export async function main(options): Promise<boolean> {
  const planOf = (seed): Plan =>
    options.plan ? JSON.parse(readFileSync(options.plan, 'utf8')) : planFor(Number(seed), options)
  if (options.shrink !== undefined) return printShrunk(planOf(options.shrink))
  if (options.seed !== undefined || options.plan !== undefined) return replay(planOf(options.seed), options)
  return playMany(options)
}

const planFor = (seed: number, { calm }): Plan => (calm ? drawPlan(seed, true) : drawPlan(seed))

const describeExemptions = (used: ReadonlyMap<string, number>): string =>
  `exemptions used: ${allExemptions.map(([name]) => `${name} ${used.get(name) ?? 0}`).join(', ')}`

const failuresOf = (seed: number, { violations }) =>
  violations
    .filter((each, index) => violations.findIndex(({ check }) => check === each.check) === index)
    .map(({ check, detail, at }) => ({ seed, claim: check, detail, at }))

const describe = ({ seed, claim, detail, at }): string =>
  `seed ${seed}: ${claim} (${questionOf(claim)}) at ${at / 1000} s: ${detail}`

async function replay(plan: Plan, { lines, json }): Promise<boolean> {
  const outcome = await play(plan)
  const failed = failuresOf(plan.seed, outcome)
  const upTo = outcome.lines.filter(({ at }) => lines === 'all' || at <= (failed[0]?.at ?? Infinity))
  const shown = lines === 'all' ? upTo : upTo.filter(({ level }) => level !== 'debug').slice(-Number(lines) || Infinity)
  console.log([JSON.stringify(plan), ...shown.map(lineText), ...failed.map(describe)].join('\n'))
  console.log(describeExemptions(outcome.history.exemptionsUsed))
  if (json) console.log(JSON.stringify({ played: 1, failed }))
  console.log(`seed ${plan.seed}: ${failed.length === 0 ? 'clean' : 'FAILED'}, trace ${outcome.hash}`)
  return failed.length === 0
}

async function playMany(options): Promise<boolean> {
  const secondsMax = Number(options.minutes ?? Infinity) * 60
  // No machine plays four seeds a second.
  const length = options.minutes === undefined ? Number(options.seeds) : secondsMax * 4
  const range = options.list ?? Array.from({ length }, (_, at) => Number(options.from) + at)
  const seeds = range.filter((seed) => hasAll(planFor(seed, options), options.with?.split(',') ?? []))
  if (seeds.length === 0) {
    console.error(`error: none of these seeds has ${options.with}; --report lists the options and events`)
    return false
  }
  const startedAt = performance.now()
  const [totals, seedsByPair] = [new Map<string, number>(), new Map<string, number>()]
  const exemptionsUsed = new Map<string, number>()
  const add = (map, key, value): void => map.set(key, (map.get(key) ?? 0) + value)
  const [failed, hashes] = [[], []]
  for (const seed of seeds) {
    if (failed.length > 0 && !options['keep-going']) break
    if (performance.now() - startedAt > secondsMax * 1000) break
    const outcome = await play(planFor(seed, options))
    hashes.push(outcome.hash)
    for (const [name, value] of Object.entries(outcome.counts)) add(totals, name, value)
    for (const [name, count] of outcome.history.exemptionsUsed) add(exemptionsUsed, name, count)
    for (const pair of outcome.pairs) add(seedsByPair, pair, 1)
    for (const failure of failuresOf(seed, outcome)) console.log(describe((failed[failed.length] = failure)))
    if (hashes.length % 25 === 0) console.error(`${hashes.length} seeds played, from ${seeds[0]} to ${seed}`)
  }
  const played = hashes.length
  const seconds = (performance.now() - startedAt) / 1000
  console.log(`${played} seeds, ${new Set(failed.map(({ seed }) => seed)).size} failed, ${seconds.toFixed(1)} s`)
  console.log(describeExemptions(exemptionsUsed))
  if (options.report) {
    const missing = uncovered(new Set(seedsByPair.keys()))
    console.log(
      `a seed on average: ${[...totals].map(([name, value]) => `${(value / played).toFixed(1)} ${name}`).join(', ')}`,
    )
    console.log(`${coverageTable(seedsByPair)}\n${missing.length} pairs of an option and an event have not met`)
  }
  if (options.json) console.log(JSON.stringify({ played, failed, hashes, pairs: [...seedsByPair.keys()] }))
  if (!options['safety-and-status']) return failed.length === 0
  const reason = whyReleaseIsBlocked(played, failed, unmet([...seedsByPair.keys()]))
  if (reason !== null) console.error(`error: ${reason}`)
  return reason === null
}

async function printShrunk(plan: Plan): Promise<boolean> {
  const [first] = failuresOf(plan.seed, await play(plan))
  if (first === undefined) {
    console.log(`seed ${plan.seed} breaks no promise`)
    return true
  }
  const failureOf = async (each: Plan) =>
    failuresOf(plan.seed, await play(each)).find(({ claim }) => claim === first.claim)
  const shrunk = await shrink(plan, async (each) => (await failureOf(each)) !== undefined)
  console.log(`${JSON.stringify(shrunk)}\n${describe(await failureOf(shrunk))}`)
  return false
}
