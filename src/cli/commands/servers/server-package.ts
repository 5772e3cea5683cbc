/** The package options of `server add` and `server update`, and how a command follows an install. */
import type { Command } from 'commander'
import type { InstallView } from '../../../features/servers/packages/operations.ts'
import { serverShow } from '../../../features/servers/management/operations.ts'
import { serverHistory } from '../../../features/servers/rollout/operations.ts'
import { readLauncherCommand } from '../../../model/server/launcher-command.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { View } from '../../../operations/operation.ts'
import { isObject } from '../../../std/is-object.ts'
import { pause } from '../../../std/pause.ts'
import { sizeText } from '../../../std/text/bytes.ts'
import { pollDelayMs } from '../../poll-delay.ts'
import { withProgressLine } from '../../printers/progress-line.ts'
import { oneLine, say } from '../../printers/terminal.ts'
import type { ServerInvocation } from './server.ts'

type Entry = Readonly<Record<string, unknown>>
type Server = View<typeof serverShow.output>

export type PackageOptions = {
  readonly package?: boolean
  readonly install?: boolean
  readonly installHost?: readonly string[]
}

const changesShownMax = 30

export function takesPackage(command: Command): Command {
  const collect = (value: string, values: string[] = []): string[] => [...values, value]
  return command
    .option('--package', 'install what npx or uvx names once, for all nodes (default for add)')
    .option('--no-package', 'run npx or uvx itself, on each node at each start')
    .option(
      '--install-host <host>',
      'host that a sandboxed install may reach, and the server may not (repeatable)',
      collect,
    )
}

/** The keys to set in an entry whose `package` is `current` so far. */
export function packageKeysOf(options: PackageOptions, current: unknown): [path: string[], value: unknown][] {
  const { package: isWanted, installHost } = options
  if (isWanted === false && installHost !== undefined)
    throw new OperatingError('bad-request', '--no-package cannot be combined with --install-host')
  if (installHost !== undefined) return [[['package', 'installHosts'], installHost]]
  if (isWanted === undefined || (isWanted && isObject(current))) return []
  // In an update, an empty map keeps the stored settings, whereas `true` would replace them.
  return [[['package'], isWanted && {}]]
}

/** An update to a command that cannot be a package removes the key that `server add` wrote. */
export async function packageWithCommand({ client, terminal, name }: ServerInvocation, patch: Entry): Promise<Entry> {
  const { command, args, package: given } = patch
  if (given === false) return { package: null }
  if (command === undefined || given !== undefined) return {}
  const read =
    typeof command === 'string' ? readLauncherCommand(command, Array.isArray(args) ? args.map(String) : ['x']) : ''
  if (typeof read !== 'string') return {}
  const stored = (await client.call(serverShow, { name })).definition?.['package']
  if (!stored || (isObject(stored) && stored['upload'] !== undefined)) return {}
  say(terminal, `the new command cannot be a package, so each node runs it as it is`)
  return { package: null }
}

/** Shows the progress of an install until it has ended. Returns the server then, and the install if that has failed. */
export async function followInstall(
  { terminal, client, name }: ServerInvocation,
  first: Server,
): Promise<{ server: Server; failed: InstallView | null }> {
  let server = first
  let shown = ''
  const startedAt = performance.now()
  const isAwaited = (): boolean => server.updating && Boolean(server.install) && server.install?.error === null
  if (!isAwaited()) return { server, failed: null }
  await withProgressLine(terminal, async (show) => {
    for (; isAwaited(); server = await client.call(serverShow, { name })) {
      const { node, step, output, attempts = 1 } = server.install as InstallView
      const repeated = attempts > 1 ? ` (attempt ${attempts})` : ''
      const line = step === null ? shown : oneLine(`  installing its package on ${node}${repeated}: ${step}`)
      if (line !== shown) {
        show('')
        say(terminal, (shown = line))
      }
      show(`    ${output.at(-1) ?? ''}`)
      await pause(pollDelayMs(startedAt), { signal: terminal.interrupted })
    }
  })
  return { server, failed: server.install?.error ? server.install : null }
}

/** Prints the installer's last lines, and returns the error. `consequence` says what runs now. */
export function installFailure(
  { terminal, name }: ServerInvocation,
  install: InstallView,
  consequence: string,
): OperatingError {
  printInstallOutput(terminal, install)
  return new OperatingError(
    'server-failed',
    `the package of server ${name} failed to install, so ${consequence}: ${install.error}`,
  )
}

export function printInstallOutput(terminal: ServerInvocation['terminal'], { node, output }: InstallView): void {
  const lines = output.filter((line) => !line.startsWith('npm http '))
  if (lines.length > 0) say(terminal, `\nlast output of the install on ${node}:`)
  for (const line of lines) say(terminal, `  ${oneLine(line)}`)
}

export function sayPackage({ terminal, name }: ServerInvocation, { package: installed }: Server): void {
  if (installed?.name) say(terminal, oneLine(`server ${name} has ${installed.name} ${installed.version}`))
  const { source, digest = '', bytes = 0 } = installed?.dependencies ?? {}
  if (source !== undefined)
    say(
      terminal,
      oneLine(`server ${name} has its dependencies from ${source} (${sizeText(bytes)}) as ${digest.slice(0, 12)}`),
    )
}

/** Lists the versions that a new install has changed. One of them may be why the rollout has failed. */
export async function sayChangedVersions(
  { terminal, client, name }: ServerInvocation,
  { package: installed }: Server,
  version: number | null,
): Promise<void> {
  if (version === null || !installed?.name) return
  // The list must not hide the outcome of the update, if the caller may not read it or the node cannot.
  const history = await client.call(serverHistory, { name, packagesOf: version }).catch((error: unknown) => {
    if (error instanceof OperatingError) return null
    throw error
  })
  const changes = history?.packageChanges ?? []
  if (changes.length > 0) say(terminal, `version ${version} has other packages than the version before it:`)
  for (const { name: each, from, to } of changes.slice(0, changesShownMax))
    say(terminal, `  ${oneLine(`${each} ${from ?? '(none)'} -> ${to ?? '(none)'}`)}`)
  if (changes.length > changesShownMax) say(terminal, `  and ${changes.length - changesShownMax} more`)
}
