/**
 * What every key of a server's entry means for a change. Feature levels, updates, reloads and the trust rule all read
 * this one table. `config/server-schema.ts` does not compile while a key, or a member of one, is missing here.
 */
import { isObject } from '../../std/is-object.ts'
import type { ConfiguredServer } from './configured-server.ts'

export type KeyRule = {
  /**
   * The feature level of the first release that had the key. Above 1, an entry without it must resolve to null or
   * nothing, so that stored definitions stay equal to those that a node derives (key-levels.ts).
   */
  readonly level: number
  /**
   * Whether a running process could tell a change, and must therefore be replaced. Otherwise the change applies to it.
   */
  readonly needsNewProcess: boolean
  /**
   * Who may change the key on a protected server.
   *
   * - `code`: it decides what runs or where a request goes, so only a principal that could use the server's secrets
   *   directly.
   * - `reach`: it decides who reaches the server or its users' state. Any operator may narrow that, and widening counts
   *   as `code`.
   * - `tuning`: any operator.
   */
  readonly trust: 'code' | 'reach' | 'tuning'
  /** For a key with a fixed set of members: how each differs from the key. */
  readonly members?: Readonly<Record<string, Partial<Omit<KeyRule, 'members'>>>>
}

const code = { level: 1, needsNewProcess: true, trust: 'code' } as const
const reach = { level: 1, needsNewProcess: false, trust: 'reach' } as const
const tuning = { level: 1, needsNewProcess: false, trust: 'tuning' } as const
const live = { needsNewProcess: false } as const

const kinds = alike('tools', 'resources', 'prompts')

export const serverKeys = {
  command: code,
  args: code,
  env: code,
  envFile: code,
  cwd: code,
  listen: { ...code, level: 13, members: alike('port', 'path') },
  url: code,
  endpoints: code,
  headers: code,
  publicValues: { ...code, level: 14 },
  sandbox: {
    ...code,
    level: 3,
    members: alike('read', 'write', 'denyRead', 'denyWrite', 'network', 'allowHosts', 'denyHosts', 'memory'),
  },
  roots: { ...code, level: 10 },
  volume: {
    ...code,
    level: 3,
    members: {
      bytesMax: live,
      home: { level: 4 },
      exclude: { level: 4 },
      per: { level: 6 },
      totalBytesMax: { ...live, level: 6 },
      tmp: { level: 14 },
    },
  },
  package: {
    ...code,
    level: 4,
    members: {
      ...alike('upload', 'recipe'),
      install: { level: 12 },
      installHosts: live,
      timeoutMs: live,
      include: { ...live, level: 13 },
    },
  },
  forwardHeaders: { ...code, level: 3 },
  identityHeaders: { ...code, level: 3 },
  oauth: {
    ...code,
    members: {
      ...alike('grant', 'clientId', 'clientSecret', 'scopes', 'audience', 'issuer', 'tokenUrl', 'authorizationUrl'),
      ...alike('redirectUri', 'registrationUrl'),
      owner: { level: 3 },
      resource: { level: 3 },
      authorizationParameters: { level: 3 },
      revocationUrl: { level: 3 },
      clientAuthMethod: { level: 3 },
    },
  },
  tls: { ...code, level: 6, members: alike('certFile', 'keyFile', 'caFile', 'cert', 'key', 'ca') },
  api: {
    ...code,
    level: 8,
    members: {
      ...alike('openapi', 'digest', 'requestHeaders', 'responseHeaders'),
      public: { level: 9 },
      statuses: { level: 9 },
      files: { level: 9 },
      description: { level: 9 },
    },
  },
  fallback: { ...code, ...live, level: 4 },

  // With `isolation: auto`, the transport and the era decide which sessions share a connection.
  type: { ...reach, needsNewProcess: true },
  protocol: { ...reach, needsNewProcess: true },
  isolation: { ...reach, needsNewProcess: true },
  questions: { ...reach, needsNewProcess: true, level: 12 },
  disabled: { ...reach, needsNewProcess: true },
  allow: { ...reach, members: kinds },
  deny: { ...reach, members: kinds },
  capabilities: reach,
  enforceCapabilities: { ...reach, level: 4 },
  pinning: reach,
  groups: reach,

  placement: {
    ...tuning,
    members: {
      // A replica's spec, not its definition, holds the epoch and the devices that `exclusive` and `resources` give it.
      ...alike('where', 'replicas', 'spread', 'resources', 'leaseMs'),
      exclusive: { trust: 'reach' },
      idleMs: { level: 3 },
      users: { level: 5 },
    },
  },
  healthCheck: {
    ...tuning,
    members: {
      ...alike('enabled', 'intervalMs', 'timeoutMs', 'failureThreshold', 'logLevel', 'method'),
      path: { trust: 'code' },
    },
  },
  priority: tuning,
  timeoutMs: tuning,
  timeoutMaxMs: tuning,
  startTimeoutMs: tuning,
  lostState: { ...tuning, level: 5 },
  affinity: { ...tuning, level: 3 },
  isolatedMax: tuning,
  concurrencyMax: tuning,
  queueMax: tuning,
  messageBytesMax: tuning,
  rateLimit: { ...tuning, members: { ...alike('requests', 'perMs'), per: { level: 3 } } },
  whenUnavailable: tuning,
  domains: tuning,
  metadata: tuning,
  tools: tuning,
  rollout: { ...tuning, level: 3, members: alike('parallel', 'healthyMs', 'drainMs', 'onFailure') },
  loadBalancing: { ...tuning, members: alike('strategy') },
  circuitBreaker: {
    ...tuning,
    members: alike('enabled', 'failureThreshold', 'recoveryTimeoutMs', 'halfOpenMaxCalls', 'successThreshold'),
  },
  retry: { ...tuning, members: alike('maxAttempts', 'initialDelayMs', 'maxDelayMs', 'budgetPercent') },
} as const satisfies Readonly<Record<string, KeyRule>>

export type ServerKey = keyof typeof serverKeys

/** The fields that a node derives from an entry. */
const derivedFields = {
  name: code,
  link: code,
  packageId: code,
  credentials: { ...code, level: 3 },
  secrets: code,
  recipient: code,
  trustDomain: code,
  account: code,
  declaredPriority: tuning,
  hasOwnBalancing: tuning,
  asksForProgress: tuning,
  hasOwnIsolatedMax: tuning,
} as const satisfies Readonly<Record<Exclude<keyof ConfiguredServer, ServerKey>, KeyRule>>

type Rules = typeof serverKeys & typeof derivedFields
type KeysWhere<Table, Property> = { [Key in keyof Table]: Table[Key] extends Property ? Key : never }[keyof Table]

/** The fields of a definition that may change while its processes run. */
export type LiveField = KeysWhere<Rules, typeof live> & keyof ConfiguredServer

/** The part of a definition that stays as it is for the life of a process. */
export type FixedDefinition = Omit<ConfiguredServer, LiveField>

/** The keys and members with `trust: reach`, as dotted paths. */
export type ReachKey = {
  [Key in ServerKey]:
    | (Rules[Key] extends { readonly trust: 'reach' } ? Key : never)
    | (Rules[Key] extends { readonly members: infer Members }
        ? `${Key}.${KeysWhere<Members, { readonly trust: 'reach' }> & string}`
        : never)
}[ServerKey]

/**
 * A key, or a member of one. `own` is what the table says about it, and `rule` includes what a member takes from its
 * key.
 */
export type KeyPath = { readonly path: readonly string[]; readonly rule: KeyRule; readonly own: Partial<KeyRule> }

export const keyPaths: readonly KeyPath[] = Object.entries<KeyRule>({ ...serverKeys, ...derivedFields }).flatMap(
  ([key, { members = {}, ...rule }]) => [
    { path: [key], rule, own: rule },
    ...Object.entries(members).map(([member, own]) => ({ path: [key, member], rule: { ...rule, ...own }, own })),
  ],
)

/**
 * The values of an entry or a definition whose rule is selected. A member that differs from its key stands under its
 * dotted path. A key that the table lacks counts as code.
 */
export function partOf(definition: object, isSelected: (rule: KeyRule) => boolean): Record<string, unknown> {
  const parts = Object.entries(definition).flatMap(([key, value]): [string, unknown][] => {
    const [own, ...members] = keyPaths.filter(({ path }) => path[0] === key)
    const isWanted = isSelected(own?.rule ?? code)
    const exceptions = members.filter(({ rule }) => isSelected(rule) !== isWanted).map(({ path }) => path[1] ?? '')
    if (!isObject(value) || exceptions.length === 0) return isWanted ? [[key, value]] : []
    if (!isWanted) return exceptions.map((member) => [`${key}.${member}`, value[member]])
    return [[key, Object.fromEntries(Object.entries(value).filter(([member]) => !exceptions.includes(member)))]]
  })
  return Object.fromEntries(parts)
}

/** Members that follow the rule of their key. */
function alike<const Names extends readonly string[]>(...names: Names): Record<Names[number], object> {
  return Object.fromEntries(names.map((name) => [name, {}])) as Record<Names[number], object>
}
