/** The command line of a script: `--help`, checked values, and exit code 2 with a message for bad usage. */
import { Command, InvalidArgumentError } from 'commander'

/**
 * `name` is the script's name in package.json, or `bench -- NAME`. Report further usage errors with the result's `error`.
 */
export function commandLine(name: string, description: string): Command {
  const [script] = name.split(' ')
  const command = new Command(`npm run ${name === script ? `${name} --` : name}`)
  return command
    .description(description)
    .showHelpAfterError(`For usage, run: ${command.name()} --help`)
    .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))
    .action(() => {
      if (process.env['npm_lifecycle_event'] === script) refuseFlagsThatNpmTook(command)
    })
}

/** Without `--`, npm turns a flag into a variable of its own, and the script would silently run without it. */
function refuseFlagsThatNpmTook(command: Command): void {
  for (const option of command.options) {
    const variable = `npm_config_${option.name().replace(/^no-/, '').replaceAll('-', '_')}`
    if (variable in process.env && command.getOptionValueSource(option.attributeName()) !== 'cli')
      command.error(`error: npm took ${option.long} for itself. Put the flags after "${command.name()}".`)
  }
}

export function wholeNumber(min: number, max = Infinity): (text: string) => number {
  return (text) => {
    const value = text.trim() === '' ? Number.NaN : Number(text)
    if (Number.isSafeInteger(value) && value >= min && value <= max) return value
    throw new InvalidArgumentError(`Use a whole number from ${min}${max === Infinity ? '' : ` to ${max}`}.`)
  }
}

export function positiveNumber(text: string): number {
  const value = Number(text)
  if (Number.isFinite(value) && value > 0) return value
  throw new InvalidArgumentError('Use a number above 0, without a unit.')
}

/** Parses names that are separated by commas. */
export function someOf(known: readonly string[]): (text: string) => string[] {
  return (text) => {
    const names = [...new Set(text.split(','))]
    const unknown = names.find((name) => !known.includes(name))
    if (unknown === undefined) return names
    throw new InvalidArgumentError(`There is no "${unknown}". Choose from: ${known.join(', ')}.`)
  }
}
