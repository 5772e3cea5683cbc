/** The `--user-volumes` option, and the forms of `server volume list` and `delete` that take `--user`. */
import { serverShow } from '../../../features/servers/management/operations.ts'
import { onlyVolume } from '../../../features/servers/volumes/per-user/choice.ts'
import { everyUser, userVolumeDelete, userVolumeList } from '../../../features/servers/volumes/per-user/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { hasUserVolumesKey, userVolumeKeys } from '../../../model/server/server-defaults.ts'
import type { NodeOptions } from '../../command.ts'
import type { Invocation } from '../../node-command.ts'
import { allPages } from '../../pages.ts'
import { printRows, timeText } from '../../printers/printers.ts'
import { say } from '../../printers/terminal.ts'
import { requireConsent } from '../../question.ts'
import type { EntryOptions } from './server-entry.ts'
import { removedServerList } from '../../../features/user-data-retention/operations.ts'
import { sizeText } from '../../../std/text/bytes.ts'
import { counted } from '../../../std/text/plural.ts'

type Entry = Readonly<Record<string, unknown>>

/**
 * The entry or patch with the keys that `--user-volumes` stands for. A server that has them already keeps its settings.
 */
export async function withUserVolumes<Given extends Entry>(
  { client, name, options }: Invocation & { readonly name: string },
  entry: Given,
  verb: 'add' | 'update',
): Promise<Given> {
  const { userVolumes, stateful } = options as EntryOptions
  if (!userVolumes) return entry
  const stored = (verb === 'update' ? (await client.call(serverShow, { name })).definition : null) ?? {}
  if (hasUserVolumesKey(stored)) return { volume: {}, ...entry }
  const { volume, ...keys } = userVolumeKeys(entry, stored)
  // `--stateful` writes the other keys.
  return { ...(!stateful && keys), ...entry, volume }
}

export async function listUserVolumes({ terminal, client, report }: Invocation, user: string): Promise<void> {
  const { volumes, names } = await allPages('volumes', (page) => client.call(userVolumeList, { user, ...page }))
  report({ volumes, names }, () => {
    printRows(terminal, volumes, [
      { title: 'SERVER', text: ({ name }) => name },
      { title: 'USER', text: (volume) => names?.[volume.user] ?? volume.user, max: 200 },
      { title: 'OWNER', text: ({ owner }) => owner },
      { title: 'STATUS', text: ({ isActive }) => (isActive ? 'active' : 'inactive') },
      { title: 'SIZE', text: ({ bytes }) => sizeText(bytes) },
      { title: 'LIMIT', text: ({ bytesMax }) => (bytesMax === null ? 'unused' : sizeText(bytesMax)) },
      { title: 'ENTRIES', text: ({ entries }) => String(entries) },
      { title: 'CHECKPOINT', text: ({ checkpointAt }) => timeText(checkpointAt) },
      { title: 'PROBLEM', text: ({ problem }) => problem ?? '-', max: 80 },
    ])
    if (volumes.length === 0) say(terminal, user === everyUser ? 'no user has a volume' : `${user} has no volume`)
  })
}

export async function deleteUserVolumes(
  { terminal, client, options, report }: Invocation<NodeOptions & { readonly yes?: boolean }>,
  input: { readonly name: string; readonly user: string },
): Promise<void> {
  const { name, user } = input
  const { volumes } = await allPages('volumes', (page) => client.call(userVolumeList, { ...input, ...page }))
  if (volumes.length === 0 && (await wasRemoved(client, name))) {
    say(
      terminal,
      `this deletes the files that the removed server ${name} has left of ${user === everyUser ? 'all users' : user} for good`,
    )
    await requireConsent(terminal, options, 'Delete them?')
    return report(await client.call(userVolumeDelete, input), `deleted the kept files of server ${name}`)
  }
  const one = user === everyUser ? null : onlyVolume(volumes, input)
  if (volumes.length === 0) throw new OperatingError('not-found', `server ${name} has no volumes of users`)
  const whose = one?.user ?? counted(volumes.length, 'user')
  const size = sizeText(volumes.reduce((sum, { bytes }) => sum + bytes, 0))
  say(terminal, `this deletes the files of ${whose} in server ${name} (${size}) for good`)
  await requireConsent(terminal, options, 'Delete them?')
  // The owner was shown, and the name may pass to another key meanwhile.
  const result = await client.call(userVolumeDelete, { name, user: one?.owner ?? user })
  report(result, `deleted ${counted(result.deleted, 'volume')} of server ${name}`)
}

/** False if the caller may not list the removed servers. */
async function wasRemoved(client: Invocation['client'], name: string): Promise<boolean> {
  const listed = await allPages('servers', (page) => client.call(removedServerList, page)).catch(() => null)
  return listed?.servers.some((server) => server.name === name) === true
}
