/** The `--upload` option of `server add` and `server update`. */
import { createReadStream } from 'node:fs'
import { mkdtemp, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { Command } from 'commander'
import { serverUpload } from '../../../features/servers/packages/upload/operations.ts'
import { serverShow } from '../../../features/servers/management/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { installDefaultOf, losesInstallDefault } from '../../../model/server/project-command.ts'
import { isCommand, uploadKeysOf } from '../../../model/server/server-defaults.ts'
import { programsOf, uploadLimits } from '../../../model/server/upload.ts'
import { isObject } from '../../../std/is-object.ts'
import { withProgressLine } from '../../printers/progress-line.ts'
import { say, warn } from '../../printers/terminal.ts'
import { obstacleToFallback, sayDeclined } from './install-fallback.ts'
import type { ServerInvocation } from './server.ts'
import { percentages, transfer } from '../../transfer.ts'
import { sizeText } from '../../../std/text/bytes.ts'
import { counted } from '../../../std/text/plural.ts'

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
    .option('--include <path>', 'path in that directory to upload although Git ignores it (repeatable)', collect)
    .option('--install', "install the upload's dependencies once, for all nodes (default for add with uv run)")
    .option('--no-install', 'run the upload as it is')
}

/** Uploads what `--upload` names, and returns the entry or patch with its digest. */
export async function withUpload<Given extends Entry>(
  invocation: ServerInvocation,
  input: Given,
  verb: 'add' | 'update',
): Promise<Given> {
  const { client, name } = invocation
  const flagged = await withInstall(invocation, input, verb)
  const given =
    verb === 'add'
      ? await withSafeDefault(invocation, flagged)
      : { ...flagged, ...(await installWithCommand(invocation, flagged)) }
  const { upload, include = [] } = invocation.options as UploadOptions
  if (upload === undefined) {
    if (include.length > 0) throw mistake('--include needs --upload with a directory')
    return given
  }
  if (given['package'] === false || given['package'] === null)
    throw mistake('--upload makes a package, so it cannot be combined with --no-package')
  const stats = await stat(upload).catch(() => null)
  if (stats === null || !(stats.isDirectory() || stats.isFile()))
    throw mistake(`--upload ${upload}: there is no such directory or file`)
  if (stats.isFile() && /\.(?:[cm]?[jt]s|py|rb|sh)$/.test(upload))
    throw mistake(`--upload takes a directory or an archive; for ${upload}, name the directory that holds it`)
  if (stats.isFile() && include.length > 0) throw mistake('an archive is uploaded as it is; remove --include')
  const stored = verb === 'update' ? (await client.call(serverShow, { name })).definition : null
  const entry = { ...stored, ...given }
  if (!isCommand(entry))
    throw mistake(`--upload needs a command to run, as in: server ${verb} ${name} --upload ${upload} -- node main.js`)
  const keys = packageOf(given)
  const asked = keys['install'] ?? (stored ? (packageOf(stored)['install'] ?? false) : undefined)
  const isDefault = asked === undefined && installDefaultOf(entry) === true
  const source = { entry, installs: asked === true || isDefault }
  const { digest, hasEnvironment } = await (stats.isFile() ? send : packAndSend)(invocation, upload, source)
  const uploaded = { ...given, package: { ...keys, upload: digest } }
  return isDefault && hasEnvironment ? declineInstall(invocation, uploaded, 'the upload has its own .venv') : uploaded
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

/** `installs`: the cluster will install the upload's dependencies. */
type Source = { readonly entry: Entry; readonly installs: boolean }
type Sent = { readonly digest: string; readonly hasEnvironment: boolean }

/** The archive is a file, so that the client can send it again to another node. */
async function packAndSend(invocation: ServerInvocation, directory: string, source: Source): Promise<Sent> {
  const { terminal } = invocation
  const { include = [] } = invocation.options as UploadOptions
  const { packForUpload } = await import('./upload-directory.ts')
  const folder = await mkdtemp(path.join(tmpdir(), 'quorate-upload-'))
  const file = path.join(folder, 'package.tar.gz')
  try {
    await packForUpload(terminal, { directory, include, ...source }, file).catch((cause: unknown) => {
      if (cause instanceof OperatingError) throw cause
      if (terminal.interrupted.aborted) throw new OperatingError('cancelled', 'interrupted')
      throw new OperatingError('bad-request', `cannot pack ${directory}`, { cause })
    })
    return await send(invocation, file, source)
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

async function send({ terminal, client }: ServerInvocation, file: string, { entry, installs }: Source): Promise<Sent> {
  const { size } = await stat(file)
  const {
    digest,
    bytes,
    files,
    warnings,
    hasEnvironment = false,
  } = await withProgressLine(terminal, (show) => {
    async function* read(): AsyncGenerator<Uint8Array> {
      const report = percentages('uploading', size, show)
      let sent = 0
      for await (const part of createReadStream(file) as AsyncIterable<Buffer>) {
        yield part
        report((sent += part.length))
      }
      show('the nodes are checking and storing the upload')
    }
    return client.call(
      serverUpload,
      { archive: { [Symbol.asyncIterator]: read }, program: programsOf(entry), ...(installs && { install: true }) },
      transfer,
    )
  })
  say(terminal, `uploaded ${counted(files, 'file')} (${sizeText(bytes)}) as ${digest.slice(0, 12)}`)
  for (const warning of warnings) warn(terminal, warning)
  return { digest, hasEnvironment }
}

const mistake = (message: string): OperatingError => new OperatingError('bad-request', message)
