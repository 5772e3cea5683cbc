/**
 * The keys that a new server gets, however it is added. They are written into the entry, so an upgrade never changes
 * what an existing entry does. The dashboard imports this file.
 */
import { isObject } from '../../std/is-object.ts'
import { timeoutMaxDefaultMs } from './configured-server.ts'
import { isLinkLocal, matchesHost, namesLoopback, splitHostPattern } from '../hosts.ts'
import { choosesNodes, hostFolderNote, writesToHost } from './host-folders.ts'
import { packageDefaultOf } from './launcher-command.ts'
import { readShortListen } from './listen.ts'
import { namedHosts, placesOfHiddenHosts, type Mentioning } from './mentions.ts'
import { installDefaultOf } from './project-command.ts'
import { loopbackAdvice } from './sandbox.ts'
import { volumeVariable } from './volume.ts'

type Entry = Readonly<Record<string, unknown>>

export type ClusterFacts = {
  readonly authentication: boolean
  /** The node's `registry` settings. */
  readonly guards?: Guards
  /** Where a server with a host folder is to stay. */
  readonly node?: string | undefined
  /** The cluster has one node, so there is nothing to say about where a server runs. */
  readonly isAlone?: boolean
}
type Guards = { readonly allowCommands: boolean | 'sandboxed'; readonly allowHosts: readonly string[] }

/** `stateless` keeps no files. `stateful` differs from `unknown` only in how a replaced process is reported. */
export const stateAnswers = ['stateless', 'stateful', 'unknown'] as const
export type StateAnswer = (typeof stateAnswers)[number]

export function isCommand({ command, transport }: Entry): boolean {
  return (command ?? (isObject(transport) ? transport['command'] : null) ?? null) !== null
}

/**
 * Whether the `StateAnswer` would change the entry's defaults. It does not if `isolation`, a volume or an exclusive
 * placement already decides which processes run.
 */
export function dependsOnAnswer(entry: Entry): boolean {
  const { volume, placement, isolation } = entry
  return isCommand(entry) && isolation === undefined && !volume && !(isObject(placement) && placement['exclusive'])
}

export function hasUserVolumesKey({ volume }: Entry): boolean {
  return isObject(volume) && volume['per'] === 'principal'
}

/** Whether a request without a `StateAnswer` still gets the defaults. Any other entry is taken as written. */
export function leavesStateOpen(entry: Entry): boolean {
  return isCommand(entry) && entry['isolation'] === undefined && entry['volume'] === undefined
}

/** The settings of a volume that the user has not described. A cache can be large, and need not follow the server. */
function newVolume(isHome: boolean): Entry {
  return { ...(isHome && { home: true, exclude: ['.cache'] }), bytesMax: '1GiB' }
}

/**
 * The keys that give each user of an entry a volume. `stored` is the entry that it changes. An entry's own `HOME`
 * stays.
 */
export function userVolumeKeys(entry: Entry, stored: Entry = {}): Entry & { readonly volume: Entry } {
  const hasHome = [entry, stored].some(({ env }) => isObject(env) && Boolean(env['HOME']))
  const given = isObject(entry['volume']) ? entry['volume'] : {}
  return {
    volume: { ...newVolume(!hasHome && given['home'] !== false), per: 'principal', ...given },
    isolation: 'principal',
    lostState: 'notify',
  }
}

/** The keys that decide which processes run, and which files are kept. */
function stateKeysOf(entry: Entry, state: StateAnswer): Entry {
  const { isolation, volume, placement } = entry
  const lostState = state === 'stateful' ? 'fail' : 'notify'
  if (isolation !== undefined) return {}
  if (hasUserVolumesKey(entry)) return { isolation: 'principal', lostState }
  if (dependsOnAnswer(entry))
    return state === 'stateless' ? { isolation: 'shared' } : { ...userVolumeKeys(entry), lostState }
  const isSingle = isObject(placement) && (placement['replicas'] ?? 1) === 1
  return volume === undefined && state !== 'stateless' && isSingle ? { volume: defaultVolume([entry]) } : {}
}

const teamVolumeNote =
  "keeps the team's data: all users share one process and one volume; for a volume for each user, set volume.per to principal"

/** Says whose volume it is, if a change has turned `before` into an entry with the team's. */
export function newTeamVolumeNotes(before: Entry, after: Entry): string[] {
  const isTeams = (entry: Entry): boolean => Boolean(entry['volume']) && !hasUserVolumesKey(entry)
  return isTeams(after) && !isTeams(before) ? [teamVolumeNote] : []
}

function stateNoteOf(entry: Entry): string {
  if (hasUserVolumesKey(entry))
    return "keeps each person's data: each gets a process and a volume; for the team's data use --volume, and for none use --stateless"
  if (entry['volume']) return teamVolumeNote
  return entry['isolation'] === 'shared'
    ? 'keeps no data: all users share its process'
    : 'has no volume, so its files stay on one node'
}

/** The keys to lay over a new entry, and a sentence on each choice. None overrides a choice that the entry makes. */
export function newServerDefaults(
  entry: Entry,
  state: StateAnswer,
  { authentication, guards, node, isAlone = false }: ClusterFacts,
): { keys: Entry; notes: string[]; hostNotes: string[] } {
  const keys: Record<string, unknown> = progressDefault(entry)
  const notes: string[] = []
  if (!isCommand(entry)) return { keys: { ...keys, ...lostSessionDefault(entry, state) }, notes, hostNotes: [] }
  const offer = (key: string, value: unknown): void => {
    if (entry[key] === undefined) keys[key] = value
  }
  const packaging = packageDefaultOf(entry)
  if (packaging === true) offer('package', true)
  else if (packaging !== false && entry['package'] === undefined)
    notes.push(`runs its launcher on each node, as with --no-package, because ${packaging}`)
  notes.push(...installNotes(entry))
  const hosts = guards && withNamedHosts(entry, guards)
  if (hosts?.sandbox) keys['sandbox'] = hosts.sandbox
  const hostNotes = hosts?.notes ?? []
  notes.push(...hostNotes)
  for (const [key, value] of Object.entries(stateKeysOf(entry, state))) offer(key, value)
  const completed: Entry = { ...entry, ...keys }
  notes.push(stateNoteOf(completed))
  const isOfUsers = hasUserVolumesKey(completed)
  // Users' volumes come with `isolation: principal`, which is then not a choice of its own.
  if (entry['isolation'] === undefined || isOfUsers) offer('questions', true)
  const placement = entry['placement'] ?? {}
  if (!isObject(placement)) return { keys, notes, hostNotes }
  if (node !== undefined && writesToHost(entry) && !choosesNodes(placement)) {
    keys['placement'] = { ...placement, replicas: 1, where: { node } }
    return { keys, notes: isAlone ? notes : [...notes, hostFolderNote(node)], hostNotes }
  }
  if (placement['replicas'] !== undefined) return { keys, notes, hostNotes }
  const spread = { ...placement, users: placement['users'] === undefined ? 'spread' : placement['users'] }
  const spreads =
    authentication &&
    spread.users === 'spread' &&
    completed['isolation'] === 'principal' &&
    (placement['users'] !== undefined || maySpread(entry, placement))
  // Copies of a stdio server do not share their state. The key also takes effect if the users stop being spread.
  keys['placement'] = { ...(spreads ? spread : placement), replicas: 1 }
  if (isAlone) return { keys, notes, hostNotes }
  const isSingle = placement['exclusive'] === true || (Boolean(completed['volume']) && !(isOfUsers && authentication))
  if (spreads)
    notes.push("spreads its users' processes over all eligible nodes; to keep them on N nodes, use --replicas N")
  else if (!isSingle) notes.push('gets one replica; for more, use --replicas N or --replicas all')
  return { keys, notes, hostNotes }
}

/**
 * An install is stricter than `uv run`, so it is never among these keys. Only the CLI makes it a default, because it can
 * take a failed one back (install-fallback.ts).
 */
function installNotes(entry: Entry): string[] {
  const installing = leavesInstallOpen(entry) && installDefaultOf(entry)
  if (installing === false) return []
  const more =
    installing === true
      ? '; to install its dependencies once, set package.install (--install)'
      : `, because --install ${installing}`
  return [`runs uv on each node, so a failover needs the package index${more}`]
}

/** Whether the entry has an upload, and neither asks for an install nor declines it. */
export function leavesInstallOpen(entry: Entry): boolean {
  const keys = uploadKeysOf(entry)
  return keys !== null && keys['install'] === undefined
}

/** Whether the CLI would give a new server with this entry an install. */
export function suitsDefaultInstall(entry: Entry): boolean {
  const isDigest = /^[\da-f]{64}$/.test(String(uploadKeysOf(entry)?.['upload']))
  return isDigest && leavesInstallOpen(entry) && installDefaultOf(entry) === true
}

export function withInstallKey<Given extends Entry>(entry: Given, install: boolean): Given {
  return { ...entry, package: { ...uploadKeysOf(entry), install } }
}

export const defaultInstallNote =
  'has its dependencies installed once, for all nodes; to run uv on each node, use --no-install'

/** Has the node report a lost session of an MCP server at a URL, unless the entry has made a choice of its own. */
export function lostSessionDefault(entry: Entry, state: StateAnswer | undefined): { lostState?: 'notify' } {
  const isUrl = !isCommand(entry) && !entry['api']
  const isOpen = entry['lostState'] === undefined && (entry['isolation'] ?? 'auto') === 'auto'
  return isUrl && isOpen && state !== 'stateless' ? { lostState: 'notify' } : {}
}

/** Writing the key, even with its default, has the node ask a long tool for progress. */
export function progressDefault({ timeoutMaxMs }: Entry): { timeoutMaxMs?: number } {
  return timeoutMaxMs === undefined ? { timeoutMaxMs: timeoutMaxDefaultMs } : {}
}

/**
 * The entry's sandbox with the hosts that its `args` and `env` name. An empty `allowHosts` declines them. Those that
 * the `earlier` entry named too are left as they are, because an operator may have taken them off the list.
 */
export function withNamedHosts(
  entry: Entry,
  guards: Guards,
  earlier: Entry = {},
): { sandbox?: Entry; notes: string[] } {
  const listen = readShortListen(entry['listen']) ?? entry['listen']
  const given = entry['sandbox'] ?? (guards.allowCommands === 'sandboxed' || isObject(listen))
  const settings = given === true ? {} : given
  // VS Code's files have other keys for the same settings.
  if (!isObject(settings) || settings['network'] === 'host' || 'sandboxEnabled' in entry) return { notes: [] }
  const { allowHosts, denyHosts } = settings
  if (allowHosts !== undefined && (!Array.isArray(allowHosts) || allowHosts.length === 0)) return { notes: [] }
  const known = new Set(hostsNamedBy(earlier).map(({ pattern }) => pattern))
  const notes = allowHosts === undefined ? hiddenHostNotes(entry, earlier) : []
  const added = hostsNamedBy(entry).flatMap(({ pattern, source }) => {
    const host = splitHostPattern(pattern)
    const isIn = (patterns: readonly string[]): boolean => patterns.some((each) => matchesHost(each, host))
    const refuse = (why: string): [] => (notes.push(`cannot reach ${pattern}, which ${source} names: ${why}`), [])
    if (known.has(pattern) || isIn(texts(allowHosts)) || isIn(texts(denyHosts)) || isLinkLocal(host.name)) return []
    // A server does not connect to the address at which it is told to listen.
    const isOwnAddress = host.name === '0.0.0.0' || (isObject(listen) && host.port === String(listen['port']))
    if (namesLoopback(host.name)) return isOwnAddress ? [] : refuse(loopbackAdvice(pattern))
    return guards.allowHosts.length === 0 || isIn(guards.allowHosts)
      ? [pattern]
      : refuse('it is not in registry.allowHosts')
  })
  if (added.length === 0) return { notes }
  const note = `may connect to ${added.join(', ')}, which its entry names`
  return { sandbox: { ...settings, allowHosts: [...texts(allowHosts), ...added] }, notes: [note, ...notes] }
}

const texts = (list: unknown): string[] => (Array.isArray(list) ? list.map(String) : [])

function mentioningOf({ args, env }: Entry): Mentioning {
  const variables = Object.entries(isObject(env) ? env : {}).map(([name, value]) => [name, String(value)] as const)
  return { args: texts(args), env: Object.fromEntries(variables) }
}

export const hostsNamedBy = (entry: Entry): ReturnType<typeof namedHosts> => namedHosts(mentioningOf(entry))

export const hostsHiddenIn = (entry: Entry): string[] => placesOfHiddenHosts(mentioningOf(entry))

function hiddenHostNotes(entry: Entry, earlier: Entry): string[] {
  const known = hostsHiddenIn(earlier)
  const places = hostsHiddenIn(entry).filter((place) => !known.includes(place))
  if (places.length === 0) return []
  return [
    `cannot reach a host that a credential or a variable supplies in ${places.join(', ')}, because its sandbox does not know that host; name it with --allow-host HOST:PORT, or later with "server allow"`,
  ]
}

/** A path of the host may differ between nodes, and a reservation would be made on each of them. */
function maySpread({ sandbox }: Entry, { exclusive, resources }: Entry): boolean {
  const named = isObject(sandbox) ? [sandbox['read'], sandbox['write'], resources] : [resources]
  return !exclusive && named.every((each) => Object.keys(each ?? {}).length === 0)
}

/** `package: false` only declines the default. It is not stored, so it is no change of an entry. */
export function withoutOptOut<Keys extends Entry>(entry: Keys): Keys {
  const { package: given, ...others } = entry
  return given === false ? (others as Keys) : entry
}

/** The entry's `package`, if that names an upload. */
export function uploadKeysOf({ package: given }: Entry): Entry | null {
  return isObject(given) && typeof given['upload'] === 'string' ? given : null
}

/** `install: false` only declines a default, and is not stored. */
export function withoutDeclinedInstall(packaged: unknown): unknown {
  if (!isObject(packaged) || packaged['install'] !== false) return packaged
  const { install: _install, ...others } = packaged
  return others
}

/**
 * The `volume` key of a server that is given one. A server that is never told of the directory gets it as its home.
 * `entries` are the new entry, and the one that it changes. `settings` are those that the user has given.
 */
export function defaultVolume(entries: readonly Entry[], settings: Entry = {}): Entry {
  const isTold = entries.some(({ args, env, cwd, transport }) =>
    new RegExp(`${volumeVariable}|"HOME":`).test(JSON.stringify([args, env, cwd, transport])),
  )
  return newVolume(typeof settings['home'] === 'boolean' ? settings['home'] : !isTold)
}
