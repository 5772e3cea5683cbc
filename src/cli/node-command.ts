/**
 * The frame of every command that talks to a node. It adds `--url` and `--json`, opens and closes the client, and
 * chooses between JSON and text. A command supplies its usage, its own options and a function of the invocation and its
 * arguments.
 */
import type { Command } from 'commander'
import type { ApiClient } from '../api/client/client.ts'
import { OperatingError } from '../model/operating-error.ts'
import { needsTls } from '../model/cluster/port-mixups.ts'
import { lacksSavedCa, makeClient } from './client.ts'
import { defaultUrl } from './cluster-address.ts'
import { printsJson, urlOption, type CommandContext, type NodeOptions } from './command.ts'
import { exitCodes, type ExitCode } from './exit-codes.ts'
import { withExamples } from './help/examples.ts'
import { hasMachineKey, machineKeyFile, withMachineLogin } from './machine-login.ts'
import { printJson } from './printers/printers.ts'
import { say, type Terminal } from './printers/terminal.ts'
import { SavedLogins } from './saved-logins.ts'

export type Invocation<Options extends NodeOptions = NodeOptions> = {
  readonly terminal: Terminal
  /** Opened on first use, because some commands need no node. */
  readonly client: ApiClient
  readonly options: Options
  /** Prints `body` if `--json` is set. Otherwise it writes the message to stderr, or calls the function. */
  readonly report: <Body>(body: Body, otherwise: string | ((body: Body) => void)) => void
}

/** The command's declaration decides the types of its options and arguments. Without an exit code, it has succeeded. */
type Handler = (invocation: Invocation<never>, ...args: never[]) => Promise<ExitCode | void>

/** Adds a subcommand, and returns it for further options. */
export type Verb = (usage: string, description: string, handler: Handler, ...examples: string[]) => Command

export function verbsOf(parent: Command, context: CommandContext): Verb {
  return (usage, description, handler, ...examples) =>
    withExamples(talksToNode(parent.command(usage).description(description), context, handler), ...examples)
}

export function talksToNode(command: Command, context: CommandContext, handler: Handler): Command {
  async function run(): Promise<ExitCode> {
    const options = command.opts<NodeOptions>()
    const terminal = await withMachineLogin(context.terminal, options.url)
    let client: ApiClient | undefined
    const invocation = invocationOf(terminal, options, () => (client ??= makeClient(terminal, options.url)))
    try {
      const exitCode = await handler(invocation as Invocation<never>, ...(command.processedArgs as never[]))
      if (client !== undefined && terminal.machineLogin === undefined) await learnNewNodes(terminal, client)
      return exitCode ?? exitCodes.done
    } catch (error) {
      if (client !== undefined && options.url === undefined) sayOfHiddenKey(terminal, error)
      throw withSignInAdvice(withMachineAdvice(error, terminal), client?.url, terminal.self)
    } finally {
      await client?.close()
    }
  }
  return printsJson(command)
    .addOption(urlOption())
    .action(() => context.run(run))
}

/** `create` saves a login for root too. It stops working when somebody else replaces the CA or revokes the first key. */
function sayOfHiddenKey(terminal: Terminal, error: unknown): void {
  const { env, machineLogin, self } = terminal
  if (machineLogin !== undefined || env['QUORATE_URL'] !== undefined || !(error instanceof OperatingError)) return
  if ((error.code === 'unauthenticated' || error.message.includes(lacksSavedCa)) && hasMachineKey(terminal))
    say(terminal, `root's saved login comes before this machine's admin key; to use that key: sudo ${self} logout`)
}

function withMachineAdvice(error: unknown, { machineLogin }: Terminal): unknown {
  if (machineLogin === undefined || !(error instanceof OperatingError) || error.code !== 'unauthenticated') return error
  return new OperatingError(
    error.code,
    `the cluster refuses this machine's admin key, which was revoked or has left the node's file; to get a new key, delete ${machineKeyFile}, and run "sudo quorate install"; or sign in with a link from an admin, or set QUORATE_API_KEY`,
  )
}

/** On a machine from `quorate join`, a secure node has the default port, and nobody is signed in. */
export function withSignInAdvice(error: unknown, url: string | undefined, self: string): unknown {
  if (url !== defaultUrl || !(error instanceof OperatingError) || error.message !== needsTls) return error
  return new OperatingError(
    error.code,
    `the node on this machine requires TLS and a key; if it runs as a service, use sudo; otherwise run this command where you are signed in, such as on the first machine; to sign in here, run "${self} invite NAME --role admin" there and "${self} connect LINK" here, or set QUORATE_URL (https://…), QUORATE_CA_FILE and QUORATE_API_KEY`,
  )
}

async function learnNewNodes({ env }: Terminal, client: ApiClient): Promise<void> {
  const store = env['QUORATE_API_KEY']?.trim() ? undefined : SavedLogins.of(env)
  const login = store?.find(client.url)
  if (store !== undefined && login?.followsMembers === true)
    await (await import('./follow-members.ts')).followMembers(store, login, client)
}

export function invocationOf<Options extends NodeOptions>(
  terminal: Terminal,
  options: Options,
  client: () => ApiClient,
): Invocation<Options> {
  return {
    terminal,
    options,
    get client() {
      return client()
    },
    report(body, otherwise) {
      if (options.json === true) printJson(terminal, body)
      else if (typeof otherwise === 'string') say(terminal, otherwise)
      else otherwise(body)
    },
  }
}
