/** The command line of `npm run partition`. It finds every mistake in the flags and scenarios before a node starts. */
import { accessSync, constants, existsSync, readFileSync, readdirSync, statSync } from 'node:fs'
import path from 'node:path'
import { InvalidArgumentError, Option } from 'commander'
import { describeError } from '../../src/model/operating-error.ts'
import { decodeText } from '../../src/std/text/decode-text.ts'
import { commandLine, wholeNumber } from '../lib/command-line.ts'
import { liveScenario } from './live.ts'
import { mutants } from './mutants.ts'
import { nodesMax, nodesMin, parseScenario, stepsHelp, type Scenario } from './scenario.ts'
import { weakenings } from './types.ts'

export type Chosen = { readonly name: string; readonly scenario: Scenario }

type Flags = Partial<Record<'list' | 'all' | 'short' | 'live' | 'json' | 'keep' | 'prove', true>> & {
  readonly nodes?: number
  readonly relays: boolean
  readonly report?: string
  readonly seed?: number
  readonly repeat: number
  readonly weaken?: string
}

const folder = path.join(import.meta.dirname, 'scenarios')
const shortSet = ['isolate-leader', 'one-way-from-leader', 'kill-restart']
const flaws = new Map([
  ...Object.entries(weakenings),
  ...mutants.map(({ name, file }) => [name, `a bug in a copy of src/${file}`] as const),
])

const about =
  'Start a temporary cluster, break its network while clients write, read and call tools, and check what they saw.'
const afterHelp = `
Examples:
  npm run partition -- leader-in-minority --report partition.svg
  npm run partition -- --live
  npm run partition -- my-scenario.txt --repeat 5

${stepsHelp}

Exits with 1 if a check failed (with --prove: if none did), and with 2 on bad usage.
Guide: docs/reference/operate/partitions.md`

export function readArguments(): { flags: Flags; chosen: Chosen[] } {
  const live = new Option('--live', 'type the steps yourself, and watch the dashboards')
  const command = commandLine('partition', about)
    .argument('[scenario...]', 'a name from --list, or a file of your own')
    .option('--list', 'list the scenarios')
    .option('--all', 'run every scenario')
    .option('--short', `run ${shortSet.join(', ')}`)
    .option('--report <file.svg>', 'draw a picture of the run', reportFile)
    .addOption(live.conflicts(['list', 'all', 'short', 'repeat', 'prove']))
    .option('--nodes <n>', `with --live: the number of nodes (default: ${nodesMin})`, wholeNumber(nodesMin, nodesMax))
    .option('--no-relays', 'with --live: do not let members relay broken links')
    .option('--seed <n>', 'seed the workload, losses and storms (default: the time)', wholeNumber(0))
    .option('--repeat <n>', 'run each scenario this often, with consecutive seeds; 0 only checks it', wholeNumber(0), 1)
    .option('--json', 'print one line of JSON for each run')
    .option('--keep', "keep each run's logs and data, and print where")
    .option('--weaken <flaw>', 'plant a flaw, such as stale-reads, to see a check fail', knownFlaw)
    .option('--prove', 'plant each scenario\'s "fails with" flaw, and pass if a check fails')
    .addHelpText('after', afterHelp)
    .parse()
  const flags = command.opts<Flags>()
  try {
    return { flags, chosen: choose(command.args, flags) }
  } catch (error) {
    return command.error(`error: ${describeError(error)}`)
  }
}

function choose(given: readonly string[], flags: Flags): Chosen[] {
  if (flags.live) {
    if (given.length > 0) throw new Error('--live reads its steps from stdin, so it takes no scenario')
    return [{ name: 'live', scenario: liveScenario(flags.nodes ?? nodesMin, flags.relays) }]
  }
  if (flags.nodes !== undefined || !flags.relays)
    throw new Error('--nodes and --no-relays need --live; a scenario has the lines "nodes" and "relays"')
  const names = flags.all || flags.list ? builtInNames() : flags.short ? shortSet : given
  if (names.length === 0) throw new Error('name a scenario, such as leader-in-minority, or use --list, --all or --live')
  const chosen = names.map(read)
  if (flags.report !== undefined && (chosen.length > 1 || flags.repeat !== 1))
    throw new Error('--report draws one run; name one scenario, without --repeat')
  const unprovable = chosen.find(({ scenario }) => !flaws.has(scenario.failsWith ?? ''))
  if (flags.prove && unprovable !== undefined)
    throw new Error(`--prove needs a line "fails with FLAW" in ${unprovable.name}. ${flawChoices()}`)
  return chosen
}

function builtInNames(): string[] {
  return readdirSync(folder)
    .filter((file) => file.endsWith('.txt'))
    .map((file) => path.basename(file, '.txt'))
    .toSorted()
}

function read(name: string): Chosen {
  const known = builtInNames()
  const file = known.includes(name) ? path.join(folder, `${name}.txt`) : path.resolve(name)
  if (!existsSync(file))
    throw new Error(`there is no scenario "${name}" and no file ${file}. The scenarios are: ${known.join(', ')}`)
  try {
    return { name: path.basename(file, '.txt'), scenario: parseScenario(decodeText(readFileSync(file))) }
  } catch (cause) {
    throw new Error(name, { cause })
  }
}

function reportFile(name: string): string {
  if (!/\.svg$/i.test(name)) throw new InvalidArgumentError('Use a file name that ends in .svg.')
  const file = path.resolve(name)
  try {
    const found = statSync(file, { throwIfNoEntry: false })
    if (found?.isDirectory()) throw new Error('it is a folder')
    accessSync(found === undefined ? path.dirname(file) : file, constants.W_OK)
  } catch (error) {
    throw new InvalidArgumentError(`Name a writable file in a folder that exists (${describeError(error)}).`)
  }
  return file
}

function knownFlaw(name: string): string {
  if (!flaws.has(name)) throw new InvalidArgumentError(flawChoices())
  return name
}

function flawChoices(): string {
  return ['Choose from:', ...Array.from(flaws, ([name, what]) => `  ${name.padEnd(22)} ${what}`)].join('\n')
}
