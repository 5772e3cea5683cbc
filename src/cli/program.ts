/**
 * Runs the CLI on a given terminal: parses the arguments, runs one command, prints any failure once, and returns the
 * exit code. It never exits the process.
 */
import { Command, CommanderError } from 'commander'
import { OperatingError } from '../model/operating-error.ts'
import { urlsOf } from './cluster-address.ts'
import { jsonOption, urlOption, type CommandContext, type NodeOptions, type Work } from './command.ts'
import { exitCodes, type ExitCode } from './exit-codes.ts'
import { loadAllCommands, loadCommand } from './commands.ts'
import type { StartNode } from './commands/setup/start.ts'
import { commandAt } from './help/examples.ts'
import { loginAdvice } from './login-advice.ts'
import { reportFailure } from './printers/failure.ts'
import { hasColour, say, textOnly, type Terminal } from './printers/terminal.ts'
import { SavedLogins } from './saved-logins.ts'
import { withJoinedLists } from './lists.ts'
import { canRunNode } from '../std/os/platform.ts'

export type ProgramOptions = {
  /** The arguments after the program's name. */
  readonly args: readonly string[]
  readonly terminal: Terminal
  readonly version: string
  readonly startNode: StartNode
}

export async function runProgram(options: ProgramOptions): Promise<ExitCode> {
  const { args, version, startNode } = options
  const terminal = textOnly(options.terminal)
  let work: Work | null = null
  const context: CommandContext = { terminal, version, run: (given) => (work = given) }
  const program = await programFor(args, context, startNode)
  let chosen = program
  program.hook('preAction', (_, command) => void (chosen = command))
  try {
    await program.parseAsync(withJoinedLists(program, args), { from: 'user' })
    return work === null ? exitCodes.done : await (work as Work)()
  } catch (error) {
    const triedImport = /^(?:server )?import(?: |$)/.test(args.join(' '))
    if (error instanceof CommanderError && error.code === 'commander.unknownCommand' && triedImport)
      say(terminal, `to add the servers of an MCP client's file, run: ${terminal.self} apply FILE`)
    if (error instanceof CommanderError) return wasRequested(error, args) ? exitCodes.done : exitCodes.badUsage
    return reportFailure(terminal, error, await suggestion(terminal, chosen, error))
  }
}

/** Holds only the command that the arguments name, unless they may lead to help, completion or a suggested command. */
async function programFor(args: readonly string[], context: CommandContext, startNode: StartNode): Promise<Command> {
  const words = args.filter((word, index) => args[index - 1] !== '--url' && !/^--(?:json$|url$|url=)/.test(word))
  const addOwn = args.some((word) => /^(?:-h|--help$)/.test(word)) ? undefined : await loadCommand(words[0] ?? '')
  if (addOwn !== undefined) {
    const program = makeProgram(context)
    addOwn(program, context, startNode)
    if (commandAt(program, words).command.commands.length === 0) return program
  }
  const program = makeProgram(context)
  const addAll = await loadAllCommands()
  addAll(program, context, startNode)
  return program
}

/** The root command, without subcommands. */
export function makeProgram(context: CommandContext): Command {
  const { terminal, version } = context
  const program = new Command('quorate')
    .description('Serve many MCP servers behind one URL from a peer-to-peer cluster.')
    .version(version)
    .exitOverride()
    .showSuggestionAfterError(true)
    .configureOutput({
      writeOut: (text) => terminal.stdout.write(text),
      writeErr: (text) => terminal.stderr.write(text),
      getOutHasColors: () => hasColour(terminal, terminal.stdout),
      getErrHasColors: () => hasColour(terminal, terminal.stderr),
      ...(terminal.stdout.columns === undefined ? {} : { getOutHelpWidth: () => terminal.stdout.columns ?? 80 }),
    })
  takeBefore(program)
  program.hook('preSubcommand', (_, command) => void command.hook('preAction', checkPlatform))
  return program
}

/** Accepts common options in any position, so `quorate --url U kv list` equals `quorate kv list --url U`. */
function takeBefore(program: Command): void {
  for (const option of [urlOption(), jsonOption()]) program.addOption(option.hideHelp())
  program.hook('preAction', (_, command) => {
    for (const [name, value] of Object.entries(program.opts())) {
      const isTaken = command.options.some((option) => option.attributeName() === name)
      if (!isTaken) command.error(`error: ${command.name()} does not accept --${name}`)
      command.setOptionValue(name, value)
    }
  })
}

/** Client commands run anywhere. */
function checkPlatform(command: Command): void {
  if (!canRunNode() && ['start', 'dev'].includes(command.name()))
    command.error('error: a node cannot run on native Windows; install WSL 2 ("wsl --install") and run Quorate there')
}

/** Whether the user asked for help or the version. Help that is shown for a missing command is bad usage. */
function wasRequested(error: CommanderError, args: readonly string[]): boolean {
  if (error.code === 'commander.version' || error.code === 'commander.helpDisplayed') return true
  return error.code === 'commander.help' && args[0] === 'help'
}

async function suggestion(terminal: Terminal, command: Command, error: unknown): Promise<string> {
  if (!(error instanceof OperatingError)) return ''
  if (error.code === 'unauthenticated') return usesSavedKey(terminal, command) ? `; ${loginAdvice}` : ''
  if (error.code !== 'not-found') return ''
  return (await import('./help/suggestions.ts')).suggestionFor(terminal, command, error.message)
}

/** `connect` and `login` bring a credential of their own. */
function usesSavedKey(terminal: Terminal, command: Command): boolean {
  if (terminal.env['QUORATE_API_KEY']?.trim() || ['connect', 'login'].includes(command.name())) return false
  const { url } = command.optsWithGlobals<NodeOptions>()
  return urlsOf(terminal, url).some((each) => SavedLogins.of(terminal.env)?.find(each)?.isKey)
}
