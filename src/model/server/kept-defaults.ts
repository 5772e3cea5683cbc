/**
 * A new server gets defaults written into its entry, which is its definition as in `mcpServers` (server-defaults.ts).
 * An entry that later replaces the stored one may omit those keys. This file completes it, so that the server keeps
 * them.
 */
import { isObject } from '../../std/is-object.ts'
import { choosesNodes, nodeOfHostFolder, writesToHost } from './host-folders.ts'
import { losesInstallDefault } from './project-command.ts'
import {
  dependsOnAnswer,
  hasUserVolumesKey,
  isCommand,
  lostSessionDefault,
  newServerDefaults,
  progressDefault,
  uploadKeysOf,
  withNamedHosts,
  type ClusterFacts,
  type StateAnswer,
} from './server-defaults.ts'

type Entry = Readonly<Record<string, unknown>>
type Replacement = { readonly entry: Entry; readonly stored: Entry; readonly state: StateAnswer | undefined }

/**
 * Decides each key that has a default and that the new entry omits. If the stored value could have been a default, it
 * stays. If the stored entry omits the key too, it stays absent. Otherwise the key gets the default of a new server.
 */
export function withKeptDefaults({ entry: given, stored, state }: Replacement, facts: ClusterFacts): Entry {
  const entry = { ...given, ...(stored['timeoutMaxMs'] !== undefined && progressDefault(given)) }
  if (isCommand(entry)) return withCommandDefaults({ entry, stored, state }, facts)
  const hadNoDefault = !isCommand(stored) && stored['lostState'] !== 'notify'
  return hadNoDefault ? entry : { ...entry, ...lostSessionDefault(entry, state) }
}

function withCommandDefaults({ entry, stored, state }: Replacement, facts: ClusterFacts): Entry {
  const offered = (to: Entry, answer: StateAnswer = 'unknown'): Entry => newServerDefaults(to, answer, facts).keys
  // The defaults that the stored entry would get but does not have.
  const declined = offered(stored)
  const chosen = { ...volumeOf({ entry, stored, state }, offered), ...entry }
  const isolated = { ...isolationOf({ entry: chosen, stored, state }, offered), ...chosen }
  const { package: packaged, placement } = offered({ isolation: null, ...isolated })
  const { users, replicas, where, ...others } = isObject(placement) ? placement : {}
  const given = mapAt(entry, 'placement')
  const lacking = mapAt(declined, 'placement')
  const isKept = (key: string): boolean => key in given || key in mapAt(stored, 'placement') || !(key in lacking)
  const node = choosesNodes(given) || !writesToHost(entry) ? undefined : nodeOfHostFolder(stored)
  const place = node === undefined ? (writesToHost(stored) ? given['where'] : where) : { node }
  const completed = {
    ...others,
    ...(place !== undefined && { where: place }),
    ...(users !== undefined && isKept('users') && { users }),
    ...(replicas !== undefined && isKept('replicas') && { replicas }),
  }
  const questions = (isCommand(stored) ? stored : offered(entry))['questions']
  return {
    ...(questions !== undefined && { questions }),
    ...isolated,
    ...packageOf({ entry, stored }, packaged, declined['package']),
    ...(Object.keys(completed).length > 0 && { placement: { ...completed, ...given } }),
    ...sandboxOf(entry, stored, facts),
  }
}

/** `offered` is the `package` that a new server with this entry would get, and `declined` that of the stored entry. */
function packageOf({ entry, stored }: Omit<Replacement, 'state'>, offered: unknown, declined: unknown): Entry {
  const [given, before] = [uploadKeysOf(entry), uploadKeysOf(stored)]
  if (given !== null && before !== null) {
    const isKept = before['install'] === true && given['install'] === undefined && !losesInstallDefault(stored, entry)
    return { package: { ...sourceKeysOf(given, before), ...given, ...(isKept && { install: true }) } }
  }
  const wasDeclined = declined === true && offered === true
  return offered === undefined || wasDeclined ? {} : { package: offered }
}

/** An entry that names the stored upload keeps the paths that were included in it. */
function sourceKeysOf(given: Entry, { upload, include }: Entry): Entry {
  return given['upload'] === upload && include !== undefined ? { include } : {}
}

/** Only the `volume` key itself, or another choice of processes, takes a server's volume away or gives it one. */
function volumeOf({ entry, stored, state }: Replacement, offered: (to: Entry, answer?: StateAnswer) => Entry): Entry {
  const wasStateless = stored['isolation'] === 'shared' && !stored['volume']
  const isOtherChoice = state === 'stateless' || (state === 'stateful' && (wasStateless || !fitsUsers(stored)))
  const { volume } = isOtherChoice || !isCommand(stored) ? offered(entry, state) : stored
  const { isolation, placement } = entry
  const { replicas = 1, exclusive = false } = isObject(placement) ? placement : {}
  const fits = hasUserVolumesKey({ volume })
    ? [undefined, 'principal'].includes(isolation as string | undefined) && !exclusive
    : isolation === undefined && replicas === 1
  return volume !== undefined && fits ? { volume } : {}
}

const fitsUsers = (stored: Entry): boolean => !stored['volume'] || hasUserVolumesKey(stored)

function isolationOf(
  { entry, stored, state }: Replacement,
  offered: (to: Entry, answer?: StateAnswer) => Entry,
): Entry {
  const keysOf = ({ isolation, lostState }: Entry): Entry => ({
    ...(isolation !== undefined && { isolation }),
    ...(isolation === 'principal' && lostState !== undefined && { lostState }),
  })
  if (hasUserVolumesKey(entry) && entry['isolation'] === undefined)
    return keysOf(hasUserVolumesKey(stored) && state === undefined ? stored : offered(entry, state))
  if (!dependsOnAnswer(entry))
    return entry['isolation'] === 'principal' && stored['isolation'] === 'principal' ? keysOf(stored) : {}
  if (state !== undefined) return keysOf(offered(entry, state))
  const couldBeDefault = [undefined, 'shared', 'principal'].includes(stored['isolation'] as string | undefined)
  const hadChoice = dependsOnAnswer({ ...stored, isolation: undefined })
  return keysOf(couldBeDefault && hadChoice ? stored : offered(entry))
}

/**
 * Allows the hosts that the entry's `args` and `env` name. A host stays blocked if the stored entry already named it
 * without allowing it.
 */
function sandboxOf(entry: Entry, stored: Entry, { guards }: ClusterFacts): Entry {
  if (guards === undefined) return {}
  const hostsOf = ({ sandbox }: Entry): unknown[] => [isObject(sandbox) ? (sandbox['allowHosts'] ?? []) : []].flat()
  const wanted = withNamedHosts(entry, guards)
  const declined = stored['sandbox'] ? hostsOf(withNamedHosts(stored, guards)) : []
  const given = hostsOf(entry)
  const allowed = hostsOf(stored)
  const allowHosts = hostsOf(wanted).filter(
    (host) => [given, allowed].some((list) => list.includes(host)) || !declined.includes(host),
  )
  return allowHosts.length > given.length ? { sandbox: { ...wanted.sandbox, allowHosts } } : {}
}

function mapAt(entry: Entry, key: string): Entry {
  const value = entry[key]
  return isObject(value) ? value : {}
}
