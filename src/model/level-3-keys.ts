import { isObject } from '../std/is-object.ts'

/**
 * The keys of a server definition that need feature level 3, as `key` or `section.key`. An older node would ignore them.
 * Each must be null or absent in a `ConfiguredServer` whose entry does not set it.
 */
const level3Keys: readonly string[] = [
  'sandbox',
  'volume',
  'rollout',
  'rateLimit.per',
  'credentials',
  'forwardHeaders',
  'identityHeaders',
  // Routing and sleep
  'affinity',
  'placement.idleMs',
  // OAuth. Older nodes accept `redirectUri` and `registrationUrl`, which only affect a login.
  'link.oauth.owner',
  'link.oauth.resource',
  'link.oauth.authorizationParameters',
  'link.oauth.revocationUrl',
  'link.oauth.clientAuthMethod',
]

/** The level-3 keys that a definition sets. */
export function level3KeysIn(definition: object): string[] {
  return level3Keys
    .filter((key) => (valueOf(definition, key.split('.')) ?? null) !== null)
    .map((key) => key.replace(/^link\./, ''))
}

/** Drops the level-3 keys that are null, so that the result equals what an older node derives from the same entry. */
export function withoutUnsetLevel3Keys<Definition extends object>(definition: Definition): Definition {
  return level3Keys.reduce((rest, key) => withoutNull(rest, key.split('.')), definition)
}

function valueOf(definition: unknown, path: readonly string[]): unknown {
  return path.reduce((value, key) => (isObject(value) ? value[key] : undefined), definition)
}

function withoutNull<Value>(value: Value, [key = '', ...path]: readonly string[]): Value {
  if (!isObject(value) || !(key in value)) return value
  const { [key]: member, ...rest } = value
  if (path.length > 0) return { ...value, [key]: withoutNull(member, path) }
  return (member ?? null) === null ? (rest as Value) : value
}
