/** Sends a directory or an archive to the cluster, for `--upload`, `--watch` and `apply`. */
import { createReadStream } from 'node:fs'
import { mkdtempDisposable, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { ApiClient } from '../../../api/client/client.ts'
import { serverUpload } from '../../../features/servers/packages/upload/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isEnvFile, programsOf } from '../../../model/server/upload.ts'
import { sizeText } from '../../../std/text/bytes.ts'
import { counted } from '../../../std/text/plural.ts'
import { withProgressLine } from '../../printers/progress-line.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { percentages, transfer } from '../../transfer.ts'
import { includedPath, packForUpload, scanForUpload, type Scanned, type Source } from './upload-directory.ts'

type Sender = { readonly terminal: Terminal; readonly client: Pick<ApiClient, 'call'> }

/** `keys` are those of the entry's `package`. */
export type Sent = {
  readonly keys: { readonly upload: string; readonly include?: readonly string[] }
  readonly hasEnvironment: boolean
  /** The node's, which the caller prints. */
  readonly warnings: readonly string[]
}

/** `source.directory` is the archive's file. */
export function uploadArchive(sender: Sender, source: Source): Promise<Sent> {
  const included = source.include.map((each) => path.posix.normalize(each))
  return send(sender, source.directory, { ...source, include: included })
}

export async function uploadDirectory(sender: Sender, source: Source): Promise<Sent> {
  const { terminal } = sender
  const scanned = await reading(terminal, source, () => scanForUpload(source, terminal.interrupted))
  for (const warning of scanned.warnings) warn(terminal, warning)
  for (const note of scanned.notes) say(terminal, note)
  return uploadScanned(sender, scanned)
}

/** The archive is a file, so that the client can send it again to another node. */
export async function uploadScanned(sender: Sender, scanned: Scanned): Promise<Sent> {
  const { source } = scanned
  await using folder = await mkdtempDisposable(path.join(tmpdir(), 'quorate-upload-'))
  const file = path.join(folder.path, 'package.tar.gz')
  await reading(sender.terminal, source, () => packForUpload(sender.terminal, scanned, file))
  return await send(sender, file, { ...source, include: includedPaths(source) })
}

/** As an entry has them, so that `./build/` and `build` are no change. */
export const includedPaths = (source: Source): string[] =>
  source.include.map((each) => includedPath(source, each) || '.')

/** Turns a failure to read the directory into an error for the user. */
export async function reading<Result>(
  { interrupted }: Terminal,
  { directory }: Source,
  work: () => Promise<Result>,
): Promise<Result> {
  try {
    return await work()
  } catch (cause) {
    if (cause instanceof OperatingError) throw cause
    if (interrupted.aborted) throw new OperatingError('cancelled', 'interrupted')
    throw new OperatingError('bad-request', `cannot pack ${directory}`, { cause })
  }
}

async function send({ terminal, client }: Sender, file: string, { entry, installs, include }: Source): Promise<Sent> {
  const { size } = await stat(file)
  const envFiles = include.filter(isEnvFile)
  const uploaded = await withProgressLine(terminal, async (show) => {
    async function* read(): AsyncGenerator<Uint8Array> {
      const report = percentages('uploading', size, show)
      let sent = 0
      for await (const part of createReadStream(file) as AsyncIterable<Buffer>) {
        yield part
        report((sent += part.length))
      }
      show('the nodes are checking and storing the upload')
    }
    const archive = { [Symbol.asyncIterator]: read }
    const input = { archive, program: programsOf(entry), ...(installs && { install: true }) }
    return client.call(serverUpload, { ...input, ...(envFiles.length > 0 && { include: envFiles }) }, transfer)
  })
  const { digest, bytes, files, warnings, hasEnvironment = false } = uploaded
  say(terminal, `uploaded ${counted(files, 'file')} (${sizeText(bytes)}) as ${digest.slice(0, 12)}`)
  const keys = { upload: digest, ...(include.length > 0 && { include }) }
  return { keys, hasEnvironment, warnings }
}
