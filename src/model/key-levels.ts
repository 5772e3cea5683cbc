import { isObject } from '../std/is-object.ts'

/**
 * The keys of a server definition that an older node would ignore, by the feature level that they need. A key is a dotted
 * path, and must be null or absent in a `ConfiguredServer` whose entry does not set it. A new value of an older key is
 * listed as `[key, isNew]`.
 */
const keysByLevel: Readonly<Record<number, readonly NewKey[]>> = {
  3: [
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
  ],
  4: [
    'fallback',
    'enforceCapabilities',
    ['healthCheck.method', (method) => method === 'resources'],
    'package',
    'volume.home',
    'volume.exclude',
    ['isolation', (value) => value === 'principal'],
    ['forwardHeaders', isObject],
  ],
  5: ['lostState', 'placement.users'],
}

type NewKey = string | readonly [key: string, isNew: (value: unknown) => boolean]

const newKeys = Object.entries(keysByLevel).flatMap(([level, keys]) =>
  keys.map((each) => {
    const [key, isNew = null] = typeof each === 'string' ? [each] : each
    return { level: Number(level), name: key.replace(/^link\./, ''), path: key.split('.'), isNew }
  }),
)

/** The feature level that a definition needs and the keys that need it, or null if every release understands it. */
export function levelNeededBy(definition: object): { readonly level: number; readonly keys: string[] } | null {
  const used = newKeys.filter(({ path, isNew }) => {
    const value = valueOf(definition, path) ?? null
    return value !== null && (isNew?.(value) ?? true)
  })
  if (used.length === 0) return null
  const level = Math.max(...used.map((key) => key.level))
  return { level, keys: used.filter((key) => key.level === level).map(({ name }) => name) }
}

/** Drops the new keys that are null, so that the result equals what an older node derives from the same entry. */
export function withoutUnsetNewKeys<Definition extends object>(definition: Definition): Definition {
  return newKeys.reduce((rest, { path, isNew }) => (isNew === null ? withoutNull(rest, path) : rest), definition)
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
