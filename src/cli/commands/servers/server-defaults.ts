/** Turns the flags of `server add` and `server update` that choose a server's processes and files into keys. */
import type { ApiClient } from '../../../api/client/client.ts'
import { authWhoami } from '../../../features/security/access/operations.ts'
import { serverAdd, serverApply, serverShow, serverUpdate } from '../../../features/servers/management/operations.ts'
import { alreadyExists } from '../../../features/servers/registry/errors.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import {
  hasUserVolumesKey,
  hostsHiddenIn,
  hostsNamedBy,
  isCommand,
  leavesInstallOpen,
  suitsDefaultInstall,
  userVolumeKeys,
  type StateAnswer,
} from '../../../model/server/server-defaults.ts'
import type { View } from '../../../operations/operation.ts'
import { isObject } from '../../../std/is-object.ts'
import { warn, type Terminal } from '../../printers/terminal.ts'
import type { EntryOptions } from './server-entry.ts'

type Entry = Readonly<Record<string, unknown>>
type Answer = Exclude<StateAnswer, 'unknown'>
type Caller = Pick<ApiClient, 'call'>
type Invocation = {
  readonly client: ApiClient
  readonly terminal: Terminal
  readonly name: string
  readonly options: Pick<EntryOptions, 'stateless' | 'stateful' | 'volume'> & {
    readonly [Flag in 'json' | 'yes' | 'dryRun']?: boolean
  }
}

/** The node chooses the defaults. */
export async function addWithDefaults(
  invocation: Invocation,
  entry: Entry,
): Promise<Omit<View<typeof serverAdd.output>, 'hostNotes'>> {
  const { client, name, options } = invocation
  const added = await client.call(serverAdd, { ...entry, name, state: stateOf(options, entry) ?? 'unknown' })
  return isCommand(entry) ? added : { ...added, defaults: [] }
}

/** Throws what `addWithDefaults` would throw for this command, and changes nothing. */
export async function checkAddition({ client, name, options }: Invocation, given: Entry): Promise<void> {
  const { name: _name, state: _state, ...entry } = given
  const state = stateOf(options, entry) ?? undefined
  // Only `server.apply` has a dry run, and a role may lack it.
  if (!(await mayInvoke(client, serverApply))) return
  try {
    await client.call(serverApply, { name, entry, state, ifRevision: 0, dryRun: true })
  } catch (error) {
    throw error instanceof OperatingError && error.code === 'revision-mismatch' ? alreadyExists(name) : error
  }
}

/** The answer of `--stateless` or `--stateful` for a new server. Throws if the entry contradicts it. */
function stateOf(options: Invocation['options'], entry: Entry): Answer | null {
  const flagged = answerOf(options)
  if (flagged === 'stateful' && !isCommand(entry))
    throw new OperatingError('bad-request', '--stateful is for a command; for a URL, use --set isolation=...')
  if (flagged !== null && isCommand(entry) && entry['isolation'] !== undefined)
    throw new OperatingError('bad-request', `--${flagged} chooses the isolation, which the entry sets too; keep one`)
  return flagged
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
  const hasHosts = hostsNamedBy(patch).length + hostsHiddenIn(patch).length > 0
  return hasHosts || patch['sandbox'] === true ? { allowNamedHosts: true } : {}
}

function answerOf({ stateless, stateful }: Invocation['options']): Answer | null {
  return stateless ? 'stateless' : stateful ? 'stateful' : null
}

/** The patch with the keys that `--stateless` and `--stateful` stand for. */
export async function withAnswer({ client, name, options }: Invocation, patch: Entry): Promise<Entry> {
  const answer = answerOf(options)
  if (answer === null) return patch
  const { definition } = await client.call(serverShow, { name })
  const stored = definition ?? {}
  if (answer === 'stateful') {
    const getsVolumes = isCommand(stored) && !hasUserVolumesKey(stored)
    return { ...(getsVolumes && userVolumeKeys(patch, stored)), isolation: 'principal', lostState: 'fail', ...patch }
  }
  const losesVolume = Boolean(stored['volume']) && patch['volume'] === undefined
  return { isolation: 'shared', lostState: null, ...(losesVolume && { volume: null }), ...patch }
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
