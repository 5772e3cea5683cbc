/**
 * Chooses the keys that a user has left out of `server add` or `server update`. The main one is whether users may share
 * a process, which the command asks about unless `--stateless` or `--stateful` says so.
 */
import type { ApiClient } from '../../../api/client/client.ts'
import { clusterStatus } from '../../../features/observability/status/operations.ts'
import { authWhoami } from '../../../features/security/access/operations.ts'
import { serverAdd, serverShow, serverUpdate } from '../../../features/servers/management/operations.ts'
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { refersToPackage, withRelativePackagePaths } from '../../../model/server/package.ts'
import { secondProcessNote } from '../../../model/server/questions.ts'
import {
  dependsOnAnswer,
  hasUserVolumesKey,
  hostsNamedBy,
  isCommand,
  leavesInstallOpen,
  newServerDefaults,
  progressDefault,
  suitsDefaultInstall,
  userVolumeKeys,
  withoutOptOut,
  type ClusterFacts,
  type StateAnswer,
} from '../../../model/server/server-defaults.ts'
import type { View } from '../../../operations/operation.ts'
import { isObject } from '../../../std/is-object.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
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

/** The node chooses the defaults. An older one cannot, so for it they are chosen here by the same rules. */
export async function addWithDefaults(
  invocation: Invocation,
  entry: Entry,
): Promise<Omit<View<typeof serverAdd.output>, 'hostNotes'>> {
  const { client, terminal, name, options } = invocation
  const flagged = answerOf(options)
  if (flagged !== null && !isCommand(entry))
    throw new OperatingError('bad-request', `--${flagged} is for a command; for a URL, use --set isolation=...`)
  if (!isCommand(entry)) {
    const added = await client.call(serverAdd, withoutOptOut({ ...entry, ...progressDefault(entry), name }))
    return { ...added, defaults: [] }
  }
  if (flagged !== null && entry['isolation'] !== undefined)
    throw new OperatingError('bad-request', `--${flagged} chooses the isolation, which the entry sets too; keep one`)
  const { authentication, featureLevel } = await factsOf(client)
  const asks = authentication && dependsOnAnswer(entry) && options.json !== true
  const state = flagged ?? (asks ? await ask(terminal, name, featureLevel) : 'unknown')
  if (state === 'files') return client.call(serverAdd, { ...userVolumeKeys(entry), ...entry, name, state: 'unknown' })
  if (featureLevel >= levelOf.userProcesses) return client.call(serverAdd, { ...entry, name, state })
  const { keys, notes } = newServerDefaults(entry, state, { featureLevel, authentication })
  const added = await client.call(serverAdd, withoutOptOut({ ...entry, ...keys, name }))
  return { ...added, defaults: notes.map((note) => `server ${name} ${note}`) }
}

/** Whether a new server with this entry gets an install without asking for one. See install-fallback.ts. */
export async function getsDefaultInstall(client: Caller, entry: Entry): Promise<boolean> {
  if (!leavesInstallOpen(entry) || entry['disabled'] === true) return false
  const { commandOf } = await import('../../../config/server-entry.ts')
  if (!suitsDefaultInstall({ ...entry, ...commandOf(entry) })) return false
  return (await factsOf(client)).featureLevel >= levelOf.uploadInstalls && mayInvoke(client, serverUpdate)
}

export async function factsOf(client: Caller): Promise<ClusterFacts> {
  const { authentication, operations } = await client.call(authWhoami, {})
  // If the role may not read the feature level, assume the newest. An older cluster then refuses the request.
  const mayRead = !authentication || operations.includes(clusterStatus.name)
  const { featureLevel } = mayRead ? await client.call(clusterStatus, {}) : { featureLevel: Infinity }
  return { authentication, featureLevel }
}

export async function mayInvoke(client: Caller, { name }: { readonly name: string }): Promise<boolean> {
  const { authentication, operations } = await client.call(authWhoami, {})
  return !authentication || operations.includes(name)
}

/** Has the node allow the hosts that an update names, as it does for a new entry. An older node knows no such flag. */
export async function namedHostsFlag({ client }: Invocation, patch: Entry): Promise<{ allowNamedHosts?: true }> {
  if (hostsNamedBy(patch).length === 0 && patch['sandbox'] !== true) return {}
  return (await factsOf(client)).featureLevel >= levelOf.refusals ? { allowNamedHosts: true } : {}
}

/**
 * The entry of an .mcpb bundle. An older cluster lacks the variable for a package's folder, so it gets relative paths.
 */
export async function bundleEntryFor(client: ApiClient, entry: Entry): Promise<Entry> {
  const isOld = refersToPackage(entry) && (await factsOf(client)).featureLevel < levelOf.packageVariable
  return isOld ? withRelativePackagePaths(entry) : entry
}

function answerOf({ stateless, stateful }: Invocation['options']): StateAnswer | null {
  return stateless ? 'stateless' : stateful ? 'stateful' : null
}

/** Asks only on a terminal. */
async function ask(terminal: Terminal, name: string, featureLevel: number): Promise<StateAnswer | 'files'> {
  const hasVolumes = featureLevel >= levelOf.userVolumes
  const files = hasVolumes ? ', f if it saves files that should follow each user' : ''
  const question = `Does ${name} remember anything between calls, such as notes or an open page? [y/n${files}, Enter if unsure] `
  const answer = await askChoice(terminal, question, hasVolumes ? ['yes', 'no', 'files'] : ['yes', 'no'])
  return answer === null ? 'unknown' : ({ yes: 'stateful', no: 'stateless', files: 'files' } as const)[answer]
}

/** The patch with the keys that `--stateless` and `--stateful` stand for. */
export async function withAnswer({ client, terminal, name, options }: Invocation, patch: Entry): Promise<Entry> {
  const answer = answerOf(options)
  if (answer === null) return patch
  const { featureLevel } = await factsOf(client)
  if (answer === 'stateful')
    return { isolation: 'principal', lostState: featureLevel >= levelOf.userProcesses ? 'fail' : null, ...patch }
  const { definition } = await client.call(serverShow, { name })
  const runsCommand = isCommand({ ...definition, ...patch })
  const mayAsk = runsCommand && featureLevel >= levelOf.questions
  if (runsCommand && !mayAsk)
    warn(
      terminal,
      `server ${name} can ask its users only from feature level ${levelOf.questions}; repeat this command after all nodes are upgraded`,
    )
  // A stored `false` may be what keeps the server's data in one process.
  const letsAsk = mayAsk && patch['questions'] === undefined && definition?.['questions'] !== false
  if (letsAsk) say(terminal, `note: server ${name} is stateless; ${secondProcessNote}`)
  return { isolation: 'shared', lostState: null, ...(letsAsk && { questions: true }), ...patch }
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
