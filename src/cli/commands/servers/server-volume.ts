/** `quorate server volume`, and the `--volume` option. */
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import type { Command } from 'commander'
import { serverShow } from '../../../features/servers/management/operations.ts'
import { volumeDelete, volumeExport, volumeImport, volumeList } from '../../../features/servers/volumes/operations.ts'
import { userVolumeExport, userVolumeImport } from '../../../features/servers/volumes/per-user/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { defaultVolume } from '../../../model/server/server-defaults.ts'
import { isObject } from '../../../std/is-object.ts'
import type { CommandContext, NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { allPages } from '../../pages.ts'
import { printRows, timeText } from '../../printers/printers.ts'
import { withProgressLine } from '../../printers/progress-line.ts'
import { say } from '../../printers/terminal.ts'
import type { EntryOptions } from './server-entry.ts'
import { deleteUserVolumes, listUserVolumes } from './server-user-volumes.ts'
import { withProgress, saveDownload, transfer } from '../../transfer.ts'
import { sizeText } from '../../../std/text/bytes.ts'
import { counted } from '../../../std/text/plural.ts'

type Options = NodeOptions & { readonly force?: boolean; readonly user?: string; readonly yes?: boolean }

const ofUser = "this user's volume, by name, principal or owner"

export function addVolumeVerbs(server: Command, context: CommandContext): void {
  const verb = verbsOf(server.command('volume').description('manage the volumes of servers'), context)
  verb('list', 'list volumes, including those of removed servers', list).option(
    '--user <principal>',
    "list this user's volumes, or with '*' those of all users",
  )
  verb('export <name> [file]', 'save a volume as a tar file (default: stdout)', exportTo)
    .option('--user <principal>', ofUser)
    .option('--force', 'overwrite an existing file')
  verb('import <name> [file]', 'replace a volume with a tar or tar.gz file (default: stdin)', importFrom).option(
    '--user <principal>',
    ofUser,
  )
  verb('delete <name>', "delete the volume of a removed or disabled server, or a user's", remove)
    .option('--user <principal>', `${ofUser}, or with '*' those of all users of a server that no longer uses them`)
    .option('--yes', "do not ask before deleting users' volumes")
}

async function list(invocation: Invocation<Options>): Promise<void> {
  const { terminal, client, options, report } = invocation
  if (options.user !== undefined) return listUserVolumes(invocation, options.user)
  const { volumes, userVolumes } = await allPages('volumes', ({ after }) => client.call(volumeList, { after }))
  const sums = (userVolumes ?? []).map(({ totalBytesMax, full, failing, ...sum }) => {
    const problems = [...(full > 0 ? [`${full} full`] : []), ...(failing > 0 ? [`${failing} failing`] : [])]
    return { ...sum, bytesMax: totalBytesMax, problem: problems.join(', ') || null }
  })
  const rows = [...volumes.map((volume) => ({ ...volume, users: '-' })), ...sums]
  report({ volumes, userVolumes }, () => {
    printRows(terminal, rows, [
      { title: 'SERVER', text: ({ name }) => name },
      { title: 'SIZE', text: ({ bytes }) => sizeText(bytes) },
      { title: 'LIMIT', text: ({ bytesMax }) => (bytesMax === null ? 'unused' : sizeText(bytesMax)) },
      { title: 'ENTRIES', text: ({ entries }) => String(entries) },
      { title: 'CHECKPOINT', text: ({ checkpointAt }) => timeText(checkpointAt) },
      { title: 'PROBLEM', text: ({ problem }) => problem ?? '-', max: 80 },
      ...(sums.length === 0 ? [] : [{ title: 'USERS', text: ({ users }: (typeof rows)[number]) => String(users) }]),
    ])
    if (rows.length === 0)
      say(terminal, 'no volumes: a command gets one from "server add", or from "volume: true" in a node\'s file')
  })
}

async function exportTo(
  { terminal, client, options, report }: Invocation<Options>,
  name: string,
  file = '-',
): Promise<void> {
  const { user } = options
  const parts =
    user === undefined
      ? client.download(volumeExport, { name }, transfer)
      : client.download(userVolumeExport, { name, user }, transfer)
  const bytes = await saveDownload(parts, file, { terminal, options })
  if (file === '-') return
  report({ name, user, file, bytes }, `saved ${label(name, user)} to ${file}`)
}

async function importFrom(
  { terminal, client, options: { user }, report }: Invocation<Options>,
  name: string,
  file = '-',
): Promise<void> {
  if (file !== '-' && (await stat(file).catch(() => null))?.isDirectory() !== false)
    throw new OperatingError(
      'bad-request',
      `${file} is not a file; to import a directory, pipe in: tar -C DIRECTORY -c .`,
    )
  let wasRead = false
  // The client starts over when it tries another node.
  async function* read(): AsyncGenerator<Uint8Array> {
    if (file === '-' && wasRead) throw new OperatingError('bad-request', 'stdin cannot be sent twice; import a file')
    wasRead = true
    for await (const part of file === '-' ? terminal.stdin : createReadStream(file))
      yield Buffer.from(part as Uint8Array)
  }
  const volume = await withProgressLine(terminal, (show) => {
    const input = { name, archive: { [Symbol.asyncIterator]: () => withProgress(read(), show) } }
    return user === undefined
      ? client.call(volumeImport, input, transfer)
      : client.call(userVolumeImport, { ...input, user }, transfer)
  })
  report(
    volume,
    `${label(name, user)} now holds ${sizeText(volume.bytes)} in ${counted(volume.entries, 'entry', 'entries')}`,
  )
}

function label(name: string, user: string | undefined): string {
  return user === undefined ? `the volume of server ${name}` : `the volume of ${user} in server ${name}`
}

async function remove(invocation: Invocation<Options>, name: string): Promise<void> {
  const { client, options, report } = invocation
  if (options.user !== undefined) return deleteUserVolumes(invocation, { name, user: options.user })
  report(await client.call(volumeDelete, { name }), `deleted the volume of server ${name}`)
}

/** The entry or patch with the key that `--volume` stands for. Settings that the volume already has are kept. */
export async function withVolumeKey<Entry extends Readonly<Record<string, unknown>>>(
  { client, terminal, name, options }: Invocation & { readonly name: string },
  entry: Entry,
  verb: 'add' | 'update',
): Promise<Entry> {
  const given = isObject(entry['volume']) ? entry['volume'] : {}
  if (!(options as EntryOptions).volume || !entry['volume']) return entry
  const stored = (verb === 'update' ? (await client.call(serverShow, { name })).definition : null) ?? {}
  const key = defaultVolume([entry, stored], given)
  // The limits of a volume that exists stay as they are.
  const added = stored['volume'] ? { ...(key['home'] === true && { home: true }) } : key
  if (key['home'] === true && !('home' in given))
    say(terminal, `the volume is the $HOME of server ${name}; to keep its usual home, use --set volume.home=false`)
  return { ...entry, volume: { ...added, ...given } }
}
