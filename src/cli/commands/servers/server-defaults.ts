/**
 * Chooses the keys that a user has left out of `server add` or `server update`. The main one is whether users may share
 * a process, which the command asks about unless `--stateless` or `--stateful` says so.
 */
import type { ApiClient } from '../../../api/client/client.ts'
import { authWhoami } from '../../../features/security/access/operations.ts'
import { serverAdd, serverShow, serverUpdate } from '../../../features/servers/management/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import {
  dependsOnAnswer,
  hasUserVolumesKey,
  hostsNamedBy,
  isCommand,
  leavesInstallOpen,
  progressDefault,
  suitsDefaultInstall,
  userVolumeKeys,
  type StateAnswer,
} from '../../../model/server/server-defaults.ts'
import type { View } from '../../../operations/operation.ts'
import { isObject } from '../../../std/is-object.ts'
import { warn, type Terminal } from '../../printers/terminal.ts'
import { askChoice } from '../../question.ts'
import type { EntryOptions } from './server-entry.ts'

type Entry = Readonly<Record<string, unknown>>
type Caller = Pick<ApiClient, 'call'>
type Invocation = {
  readonly client: ApiClient
  readonly terminal: Terminal
  readonly name: string
  readonly options: Pick<EntryOptions, 'stateless' | 'stateful' | 'volume'> & { readonly json?: boolean }
}

/** The node chooses the defaults. */
export async function addWithDefaults(
  invocation: Invocation,
  entry: Entry,
): Promise<Omit<View<typeof serverAdd.output>, 'hostNotes'>> {
  const { client, terminal, name, options } = invocation
  const flagged = answerOf(options)
  if (flagged !== null && !isCommand(entry))
    throw new OperatingError('bad-request', `--${flagged} is for a command; for a URL, use --set isolation=...`)
  if (!isCommand(entry)) {
    const added = await client.call(serverAdd, { ...entry, ...progressDefault(entry), name })
    return { ...added, defaults: [] }
  }
  if (flagged !== null && entry['isolation'] !== undefined)
    throw new OperatingError('bad-request', `--${flagged} chooses the isolation, which the entry sets too; keep one`)
  const { authentication } = await client.call(authWhoami, {})
  const asks = authentication && dependsOnAnswer(entry) && options.json !== true
  const state = flagged ?? (asks ? await ask(terminal, name) : 'unknown')
  if (state === 'files') return client.call(serverAdd, { ...userVolumeKeys(entry), ...entry, name, state: 'unknown' })
  return client.call(serverAdd, { ...entry, name, state })
}

/** Whether a new server with this entry gets an install without asking for one. See install-fallback.ts. */
export async function getsDefaultInstall(client: Caller, entry: Entry): Promise<boolean> {
  if (!leavesInstallOpen(entry) || entry['disabled'] === true) return false
  const { commandOf } = await import('../../../config/server-entry.ts')
  return suitsDefaultInstall({ ...entry, ...commandOf(entry) }) && mayInvoke(client, serverUpdate)
}

export async function mayInvoke(client: Caller, { name }: { readonly name: string }): Promise<boolean> {
  const { authentication, operations } = await client.call(authWhoami, {})
  return !authentication || operations.includes(name)
}

/** Has the node allow the hosts that an update names, as it does for a new entry. */
export function namedHostsFlag(patch: Entry): { allowNamedHosts?: true } {
  return hostsNamedBy(patch).length > 0 || patch['sandbox'] === true ? { allowNamedHosts: true } : {}
}

function answerOf({ stateless, stateful }: Invocation['options']): StateAnswer | null {
  return stateless ? 'stateless' : stateful ? 'stateful' : null
}

/** Asks only on a terminal. */
async function ask(terminal: Terminal, name: string): Promise<StateAnswer | 'files'> {
  const question = `Does ${name} remember anything between calls, such as notes or an open page? [y/n, f if it saves files that should follow each user, Enter if unsure] `
  const answer = await askChoice(terminal, question, ['yes', 'no', 'files'])
  return answer === null ? 'unknown' : ({ yes: 'stateful', no: 'stateless', files: 'files' } as const)[answer]
}

/** The patch with the keys that `--stateless` and `--stateful` stand for. */
export function withAnswer({ options }: Invocation, patch: Entry): Entry {
  const answer = answerOf(options)
  if (answer === null) return patch
  if (answer === 'stateful') return { isolation: 'principal', lostState: 'fail', ...patch }
  return { isolation: 'shared', lostState: null, ...patch }
}

/**
 * A shared volume has one process, so giving a server one removes the keys that `server add` wrote for a process per
 * user.
 */
export async function isolationWithVolume(
  { client, terminal, name, options }: Invocation,
  patch: Entry,
): Promise<Entry> {
  if (!patch['volume'] || hasUserVolumesKey(patch)) return {}
  const stored = (await client.call(serverShow, { name })).definition ?? {}
  const given = patch['volume']
  const hadUsers = hasUserVolumesKey(stored)
  if (hadUsers && !options.volume && isObject(given) && !('per' in given)) return {}
  const volume = hadUsers && isObject(given) ? { volume: { per: null, totalBytesMax: null, ...given } } : {}
  if (patch['isolation'] !== undefined || (!hadUsers && stored['isolation'] !== 'principal')) return volume
  const hint = hadUsers ? '' : '; for a volume per user, use --user-volumes'
  warn(terminal, `with a volume, all principals share one process of server ${name} and its files${hint}`)
  return { isolation: null, lostState: patch['lostState'] ?? null, ...volume }
}
