/**
 * An operator can declare a configured value of an HTTP API public, so that results no longer mask it. A workflow may
 * have stored a key with `[redacted]` in its place before that. This file finds such values, so that the old key can
 * still be matched (see workflows/core/redacted-data/masked-keys.ts).
 */
import { guessedSecrets, masksSetting, unmaskedSettings } from '../../../model/secrets.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'
import type { Registry, RegistryEntry } from '../registry/registry.ts'

type Entries = ReadonlyMap<string, RegistryEntry>

/** The configured values of one version of a server. */
type Values = {
  /** False if this node cannot read the entry as that of an API. The lists are then empty. */
  readonly isReadable: boolean
  readonly masked: readonly string[]
  readonly unmasked: readonly string[]
  /** One for each unmasked value. */
  readonly matchers: readonly KnownSecrets[]
}

const unreadable: Values = { isReadable: false, masked: [], unmasked: [], matchers: [] }
const cache = new WeakMap<RegistryEntry, Values>()

/**
 * Returns one matcher for each value of an API's `unmaskedSettings`. A server that is only in other nodes' files has
 * none. `maskedBy` names servers, and limits the result to their values. It is ignored if one of them is unknown, as
 * after a rename.
 */
export function unmaskedValuesOf(entries: Entries, maskedBy?: readonly string[]): KnownSecrets[] {
  const apis = [...entries.values()].filter(({ policy }) => policy.api)
  const allMatchers = apis.flatMap(valuesOfVersions).flatMap(({ matchers }) => matchers)
  if (maskedBy === undefined) return allMatchers

  const versions = maskedBy.flatMap((server) => valuesOfServer(entries, server))
  if (!versions.every(({ isReadable }) => isReadable)) return allMatchers
  const ownValues = new Set(versions.flatMap(({ masked, unmasked }) => [...masked, ...unmasked]))
  return allMatchers.filter(({ values }) => values.some((value) => ownValues.has(value)))
}

/** Whether the placeholders of two servers stand for the same values, as with two accounts for one zone. */
export function masksAlike(entries: Entries, one: string, other: string): boolean {
  const maskedValuesOf = (server: string): Set<string> =>
    new Set(valuesOfServer(entries, server).flatMap(({ masked }) => masked))
  const ofOne = maskedValuesOf(one)
  const ofOther = maskedValuesOf(other)
  const areEqual = ofOne.size === ofOther.size && [...ofOne].every((value) => ofOther.has(value))
  return areEqual && ofOne.size > 0
}

/** Whether the server's results mask a value of that setting. True if this node cannot read the entry. */
export function stillMasks(
  { entries, env }: Pick<Registry, 'entries' | 'env'>,
  name: string,
  setting: string,
): boolean {
  const resolved = entries.get(name)?.resolve()
  if (resolved === undefined) return false
  const isReadable = 'server' in resolved
  return !isReadable || masksSetting(resolved.server, env, setting)
}

function valuesOfServer(entries: Entries, server: string): Values[] {
  const entry = entries.get(server)
  return entry === undefined ? [unreadable] : valuesOfVersions(entry)
}

/** During an update, either version may answer. */
function valuesOfVersions(entry: RegistryEntry): Values[] {
  const next = entry.update?.next
  const versions = next ? [entry, next] : [entry]
  return versions.map((version) => {
    const values = cache.get(version) ?? readValues(version)
    cache.set(version, values)
    return values
  })
}

function readValues(entry: RegistryEntry): Values {
  const resolved = entry.resolve()
  if (!('server' in resolved)) return unreadable
  const { link, endpoints, api } = resolved.server
  if (link.kind !== 'http') return unreadable

  const settings = { link, endpoints, api, nodeEnv: {}, credentials: [] }
  const unmasked = unmaskedSettings(settings)
  return {
    isReadable: true,
    masked: guessedSecrets('inResults', settings),
    unmasked,
    matchers: unmasked.map((value) => new KnownSecrets([value])),
  }
}
