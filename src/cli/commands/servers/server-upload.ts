/** The `--upload` option of `server add` and `server update`. */
import { stat } from 'node:fs/promises'
import path from 'node:path'
import type { Command } from 'commander'
import { serverShow } from '../../../features/servers/management/operations.ts'
import { quotedPath } from '../../../features/servers/volumes/core/image.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { installDefaultOf, losesInstallDefault } from '../../../model/server/project-command.ts'
import { isCommand, uploadKeysOf } from '../../../model/server/server-defaults.ts'
import { isEnvFile, pendingUpload, uploadLimits } from '../../../model/server/upload.ts'
import { isObject } from '../../../std/is-object.ts'
import { sameValue } from '../../../std/same-value.ts'
import { say, shellWord, warn } from '../../printers/terminal.ts'
import { obstacleToFallback, sayDeclined } from './install-fallback.ts'
import type { ServerInvocation } from './server.ts'
import type { Source } from './upload-directory.ts'

export type UploadOptions = {
  readonly upload?: string
  readonly include?: readonly string[]
  readonly install?: boolean
}

type Entry = Readonly<Record<string, unknown>>

export function takesUpload(command: Command): Command {
  const collect = (value: string, values: string[] = []): string[] => [...values, value]
  const limit = `${uploadLimits.bytes / 2 ** 30} GiB`
  return command
    .option('--upload <path>', `directory, or tar or zip file, of at most ${limit}; the command runs in a copy of it`)
    .option(
      '--include <path>',
      'path in that directory to upload although Git ignores it, or it is a .env file; kept for later uploads (repeatable)',
      collect,
    )
    .option('--install', "install the upload's dependencies once, for all nodes (default for add with uv run)")
    .option('--no-install', 'run the upload as it is')
}

export type PreparedUpload = {
  /** The entry or patch, with `pendingUpload` in place of the digest. So a dry run can check it before a long upload. */
  readonly entry: Entry
  /** Uploads, and puts the digest into the completed entry. Absent if there is nothing to upload. */
  readonly send?: <Completed extends Entry>(completed: Completed) => Promise<Completed>
}

/** Checks `--upload` and the options that belong to it. */
export async function prepareUpload(
  invocation: ServerInvocation,
  input: Entry,
  verb: 'add' | 'update',
): Promise<PreparedUpload> {
  const { client, name } = invocation
  const flagged = await withInstall(invocation, input, verb)
  const given =
    verb === 'add'
      ? await withSafeDefault(invocation, flagged)
      : { ...flagged, ...(await installWithCommand(invocation, flagged)) }
  const { upload, include = [] } = invocation.options as UploadOptions
  if (upload === undefined) {
    if (include.length > 0) throw mistake('--include needs --upload with a directory')
    return { entry: given }
  }
  if (given['package'] === false || given['package'] === null)
    throw mistake('--upload makes a package, so it cannot be combined with --no-package')
  const stats = await stat(upload).catch(() => null)
  if (stats === null || !(stats.isDirectory() || stats.isFile()))
    throw mistake(`--upload ${upload}: there is no such directory or file`)
  if (stats.isFile() && /\.(?:[cm]?[jt]s|py|rb|sh)$/.test(upload))
    throw mistake(`--upload takes a directory or an archive; for ${upload}, name the directory that holds it`)
  if (stats.isFile() && !include.every(isEnvFile))
    throw mistake('an archive is uploaded as it is, apart from its .env files; remove --include, or name only those')
  const stored = verb === 'update' ? (await client.call(serverShow, { name })).definition : null
  const source = sourceOf(invocation, upload, given, stored)
  if (!isCommand(source.entry))
    throw mistake(`--upload needs a command to run, as in: server ${verb} ${name} --upload ${upload} -- node main.js`)
  // A watch makes its own uploads.
  if (invocation.options.watch) return { entry: given }
  async function send<Completed extends Entry>(completed: Completed): Promise<Completed> {
    const { uploadArchive, uploadDirectory } = await import('./send-upload.ts')
    const commandLine = await printableCommandLine(invocation, input)
    const sent = await (stats?.isFile() ? uploadArchive : uploadDirectory)(invocation, { ...source, commandLine })
    for (const warning of sent.warnings) warn(invocation.terminal, warning)
    const uploaded = { ...completed, package: { ...packageOf(completed), ...sent.keys } }
    return source.installsByDefault && sent.hasEnvironment
      ? declineInstall(invocation, uploaded, 'the upload has its own .venv')
      : uploaded
  }
  return { entry: { ...given, package: { ...packageOf(given), upload: pendingUpload } }, send }
}

/** Undefined if the command may hold a secret, because an error can end up in the log of a CI job. */
async function printableCommandLine(
  { terminal, name, words }: ServerInvocation,
  input: Entry,
): Promise<Source['commandLine']> {
  const { maskDefinition } = await import('../../../features/servers/registry/masking.ts')
  return words && sameValue(maskDefinition(name, input), input) ? { self: terminal.self, words } : undefined
}

/** A new server gets the default install only if the command can take it back. */
async function withSafeDefault<Given extends Entry>(invocation: ServerInvocation, given: Given): Promise<Given> {
  const hasUpload = (invocation.options as UploadOptions).upload !== undefined || uploadKeysOf(given) !== null
  const isOpen = hasUpload && given['package'] !== false && packageOf(given)['install'] === undefined
  const obstacle = isOpen && installDefaultOf(given) === true && (await obstacleToFallback(invocation, given))
  return obstacle ? declineInstall(invocation, given, obstacle) : given
}

function declineInstall<Given extends Entry>({ terminal, name }: ServerInvocation, given: Given, why: string): Given {
  sayDeclined(terminal, name, why)
  return { ...given, package: { ...packageOf(given), install: false } }
}

/** `server add` writes `install` for most forms of `uv run`. An update to a command without that default removes it. */
async function installWithCommand({ client, terminal, name }: ServerInvocation, patch: Entry): Promise<Entry> {
  const changesCommand = ['command', 'args', 'cwd', 'env'].some((key) => patch[key] !== undefined)
  const removesPackage = patch['package'] === null || patch['package'] === false
  if (!changesCommand || removesPackage || packageOf(patch)['install'] !== undefined) return {}
  const stored = (await client.call(serverShow, { name })).definition ?? {}
  if (packageOf(stored)['install'] !== true) return {}
  const variables = Object.entries({ ...mapAt(stored, 'env'), ...mapAt(patch, 'env') })
  const env = Object.fromEntries(variables.filter(([, value]) => value !== null))
  const next = { ...stored, ...patch, env }
  if (!losesInstallDefault(stored, next)) return {}
  const installing = installDefaultOf(next)
  const reason = installing === false ? 'is the default only for uv run' : installing
  say(terminal, `server ${name} no longer has its dependencies installed once, because --install ${reason}`)
  return { package: { ...packageOf(patch), install: false } }
}

/** An install replaces the environment that `uv run` has made beside the code, which a volume may hold. */
export async function noteReplacedEnvironment(
  { client, terminal, name }: ServerInvocation,
  patch: Entry,
): Promise<void> {
  if (packageOf(patch)['install'] !== true) return
  const stored = (await client.call(serverShow, { name })).definition ?? {}
  const hasRunUv = uploadKeysOf(stored) !== null && installDefaultOf(stored) !== false && !packageOf(stored)['install']
  if (hasRunUv)
    say(terminal, `note: server ${name} no longer uses its .venv, nor any data that a dependency has saved there`)
}

const mapAt = (entry: Entry, key: string): Entry => (isObject(entry[key]) ? entry[key] : {})

const packageOf = (entry: Entry): Entry => mapAt(entry, 'package')

/** The entry or patch with the key that `--install` or `--no-install` stands for. */
async function withInstall<Given extends Entry>(
  invocation: ServerInvocation,
  given: Given,
  verb: 'add' | 'update',
): Promise<Given> {
  const { client, name } = invocation
  const { upload, install } = invocation.options as UploadOptions
  if (install === undefined) return given
  const flag = install ? '--install' : '--no-install'
  if (given['package'] === false) throw mistake(`${flag} cannot be combined with --no-package`)
  if (upload === undefined && uploadKeysOf(given) === null) {
    const stored = verb === 'update' ? (await client.call(serverShow, { name })).definition : null
    if (uploadKeysOf(stored ?? {}) === null) throw mistake(`${flag} is for an upload; add --upload with its directory`)
  }
  return { ...given, package: { ...packageOf(given), install } }
}

/**
 * `--include` replaces the paths that the entry has. Somebody else may have written those, so they never send a `.env`
 * file of this user.
 */
export function sourceOf(
  { options }: ServerInvocation,
  directory: string,
  given: Entry,
  stored: Entry | null,
): Source & { readonly installsByDefault: boolean } {
  const entry = { ...stored, ...given }
  const keys = { ...(stored && { install: false, ...packageOf(stored) }), ...packageOf(given) } as Entry
  const installsByDefault = keys['install'] === undefined && installDefaultOf(entry) === true
  const { include } = options as UploadOptions
  const paths = include ?? [keys['include'] ?? []].flat().map(String)
  const isRemembered = include === undefined && packageOf(given)['include'] === undefined
  const envFile = paths.find((each) => isEnvFile(path.basename(path.normalize(each))))
  if (isRemembered && envFile !== undefined)
    throw mistake(
      `package.include names ${quotedPath(envFile)}, which is uploaded only if you name it yourself; if yours holds no secret, add ${paths.map((each) => `--include ${shellWord(each)}`).join(' ')}, or else give --include only the other paths, or --set package.include=null`,
    )
  return {
    directory,
    entry,
    include: paths,
    isRemembered,
    includeOption: include === undefined && keys['include'] ? 'package.include' : '--include',
    installs: keys['install'] === true || installsByDefault,
    installsByDefault,
  }
}

const mistake = (message: string): OperatingError => new OperatingError('bad-request', message)
