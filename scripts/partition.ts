/**
 * Tests real nodes on faulty networks. It plays the scenarios in scripts/partition/scenarios against a cluster whose
 * links pass through fault proxies, while clients write, read and call, and then checks the clients' history.
 * docs/reference/operate/partitions.md is the guide.
 */
import { writeFile } from 'node:fs/promises'
import { describeError } from '../src/model/operating-error.ts'
import { readArguments, type Chosen } from './partition/arguments.ts'
import { checkRun } from './partition/checks.ts'
import { LiveConsole } from './partition/live.ts'
import { buildMutant } from './partition/mutants.ts'
import { drawPicture } from './partition/picture.ts'
import { runScenario, type Running } from './partition/run.ts'
import { printSummary, summarize } from './partition/summary.ts'
import { weakenings, type Summary, type Weakening } from './partition/types.ts'

const { flags, chosen } = readArguments()

async function main(): Promise<number> {
  if (flags.list) {
    for (const { name, scenario } of chosen) console.log(`${name.padEnd(22)} ${scenario.about}`)
    return 0
  }
  const { seed = Date.now() % 1_000_000, repeat, weaken = null } = flags
  const failed: string[] = []
  for (const each of chosen) {
    const flaw = flags.prove ? each.scenario.failsWith : weaken
    const outcome = await withFlaw(flaw, async (flawed) => {
      const play = (turn: number): Promise<Summary> => playOne(each, { seed: seed + turn, ...flawed })
      return flags.prove ? proveOne(play) : repeatOne(play, { seed, repeat })
    })
    failed.push(
      ...outcome.map(
        (what) => `${flags.live ? '--live' : each.name} ${what}${flaw === null ? '' : ` --weaken ${flaw}`}`,
      ),
    )
  }
  for (const each of failed) console.error(`${flags.prove ? 'not caught' : 'failed'}: partition ${each}`)
  return failed.length === 0 ? 0 : 1
}

/** A flaw that depends on chance may need several runs to show. */
const proofsMax = 3

/** Returns one line if the run failed to fail, and otherwise nothing. */
async function proveOne(play: (turn: number) => Promise<Summary>): Promise<string[]> {
  for (let turn = 0; turn < proofsMax; turn += 1) {
    const { isOk, checks, scenario } = await play(turn)
    const caught = checks.flatMap(({ check, isOk: isGood }) => (isGood ? [] : [check]))
    if (!isOk) console.error(`${scenario} is caught by ${caught.join(', ')}`)
    if (!isOk) return []
  }
  return [`in ${proofsMax} runs`]
}

/**
 * Returns the failures. A run that cannot finish, for example because its nodes start late, does not skip the others.
 */
async function repeatOne(
  play: (turn: number) => Promise<Summary>,
  { seed, repeat }: { readonly seed: number; readonly repeat: number },
): Promise<string[]> {
  const failed: string[] = []
  for (let turn = 0; turn < repeat; turn += 1) {
    try {
      if ((await play(turn)).isOk) continue
    } catch (error) {
      console.error(`The run could not finish: ${describeError(error)}`)
    }
    failed.push(`--seed ${seed + turn}`)
  }
  return failed
}

type Flawed = { readonly weaken: Weakening | null; readonly cli?: string }

async function withFlaw<T>(flaw: string | null, work: (flawed: Flawed) => Promise<T>): Promise<T> {
  if (flaw === null || isWeakening(flaw)) return work({ weaken: flaw })
  const { cli, remove } = await buildMutant(flaw)
  try {
    return await work({ weaken: null, cli })
  } finally {
    await remove()
  }
}

async function playOne({ name, scenario }: Chosen, options: Flawed & { readonly seed: number }): Promise<Summary> {
  const isKept = flags.keep === true
  const began = (dir: string): void => {
    if (isKept) console.error(`${name}: ${dir}`)
    const then = flags.live ? '' : `, then playing ${name} for ${scenario.endMs / 1000} s`
    if (!flags.json) console.error(`Starting ${scenario.nodes} temporary nodes${then}...`)
  }
  const live = (running: Running): Promise<void> =>
    new LiveConsole(running, flags.json ? process.stderr : process.stdout).run()
  const run = await runScenario({ name, scenario, ...options, isKept, began, ...(flags.live && { live }) })
  const summary = summarize(run, checkRun(run))
  console.log(flags.json ? JSON.stringify(summary) : printSummary(run, summary))
  if (flags.report !== undefined) {
    await writeFile(flags.report, drawPicture(run, summary))
    console.error(`The picture is in ${flags.report}`)
  }
  return summary
}

function isWeakening(text: string): text is Weakening {
  return Object.hasOwn(weakenings, text)
}

// Ends the nodes on the way out.
process.once('SIGINT', () => process.exit(130))
process.once('SIGTERM', () => process.exit(143))
process.exitCode = await main()
