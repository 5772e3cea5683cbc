/**
 * The keys of one server under `mcpServers`: those that MCP clients use, and Quorate's own. Rules that span keys are in
 * check-server.ts.
 */
import { z } from 'zod'
import {
  affinities,
  endpointTiers,
  lostStatePolicies,
  timeoutMaxDefaultMs,
  userPlacements,
  type Affinity,
  type EndpointTier,
  type LostStatePolicy,
  type UserPlacement,
} from '../model/server/configured-server.ts'
import { isServerName } from '../model/ids.ts'
import type { Completions } from '../model/server/incomplete-entry.ts'
import type { ServerKey, serverKeys } from '../model/server/server-keys.ts'
import {
  amount,
  filled,
  flag,
  labels,
  oneOf,
  optionalFlag,
  optionalText,
  optionalWholeNumber,
  overridesOf,
  requiredText,
  structure,
  text,
  textList,
  textMap,
  wholeNumber,
} from './keys.ts'
import { forwardHeadersKey, identityHeadersKey } from './sections/caller-headers.ts'
import { policies } from './sections/orchestration.ts'
import { rolloutKey } from './sections/rollout.ts'
import { serverRateLimitKey } from './sections/rate-limit.ts'
import { listenKey } from './sections/server-listen.ts'
import { oauthKey } from './sections/oauth.ts'
import { packageKey } from './sections/package.ts'
import { serverTlsKey } from './sections/server-tls.ts'
import { volumeKey } from './sections/volume.ts'
import { rootsKey } from './sections/roots.ts'
import { sandboxKey } from './sections/sandbox.ts'
import { apiKey, type writingTools } from './sections/http-api.ts'

/** The accepted values of `mcpServers.x.type`. */
const serverTypes = ['stdio', 'http', 'streamable-http', 'streamableHttp', 'sse'] as const
export type ServerType = (typeof serverTypes)[number]

const anyText = { test: () => true }
const configuredIsolations = ['auto', 'shared', 'session', 'principal'] as const
const pinningModes = ['off', 'report', 'withhold'] as const
const whenUnavailable = ['keep', 'hide'] as const

const duration = { unit: 'ms', min: 1, max: 86_400_000 }
const httpUrl = {
  expected: 'an http or https URL, for example https://mcp.example.org/mcp',
  test: (value: string) => URL.canParse(value) && /^https?:$/.test(new URL(value).protocol),
}
const nameList = {
  expected: 'a list of names of 1 to 200 characters',
  test: (value: string) => value !== '' && value.length <= 200,
}

const endpoint = z.strictObject({
  url: requiredText({ about: 'URL of the replica', ...httpUrl }),
  weight: wholeNumber({ default: 1, unit: 'shares', min: 1, max: 10_000, about: 'relative share of calls' }),
  tier: text<EndpointTier>({ default: 'primary', about: 'failover tier', ...oneOf(endpointTiers) }),
})

const tool = z.strictObject({
  requires: textList({ about: 'tools whose workflow steps must run first', ...nameList }),
  resources: structure(z.record(z.string(), amount('amount reserved during a call')).default({}), {
    about: 'node capacity reserved during a call',
    expected: 'a map of amounts, for example {gpu: 2, memory: 32GiB}',
  }),
  timeoutMs: optionalWholeNumber({ ...duration, about: 'timeout of calls to this tool' }),
  readOnly: flag({ default: false, about: 'the tool changes nothing, so calls may be retried' }),
  idempotent: flag({ default: false, about: 'repeating a call is harmless, so calls may be retried' }),
})

const jsonMap = z.record(z.string(), z.json())

export const serverSchema = z.strictObject({
  type: optionalText<ServerType>({
    about: 'transport; inferred from command or url if omitted',
    ...oneOf(serverTypes),
  }),
  command: optionalText({ about: 'executable of a stdio server, started without a shell', ...filled }),
  args: textList({
    about: 'arguments of command',
    expected: 'a list of strings',
    ...anyText,
  }),
  env: textMap({
    about: 'environment of command, added to a minimal one',
    expected: 'a map of strings',
    ...anyText,
  }),
  envFile: optionalText({ about: 'dotenv file with further variables for command', ...filled }),
  cwd: optionalText({ about: 'working directory of command', ...filled }),
  listen: listenKey,
  sandbox: sandboxKey,
  roots: rootsKey,
  volume: volumeKey,
  package: packageKey,
  url: optionalText({
    about: 'URL of an HTTP server',
    ...httpUrl,
  }),
  endpoints: structure(z.array(endpoint).max(64).default([]), {
    about: 'replicas of an HTTP server, instead of url',
    expected: 'a list of at most 64 maps with url, weight and tier',
  }),
  headers: textMap({
    about: 'headers sent to url',
    expected: 'a map of header names to single-line values',
    test: (value) => !/[\r\n\0]/.test(value),
  }),
  publicValues: structure(z.array(z.string().min(1).max(200)).max(100).nullable().default(null), {
    about: 'variables and credentials whose values are no secret, and may appear in results',
    expected: 'a list of at most 100 names, for example [MAPBOX_PUBLIC_TOKEN]',
  }),
  api: apiKey,
  forwardHeaders: forwardHeadersKey,
  identityHeaders: identityHeadersKey,
  oauth: oauthKey,
  tls: serverTlsKey,
  pinning: text<(typeof pinningModes)[number]>({
    default: 'off',
    about: 'what happens to a new or changed tool until it is approved',
    ...oneOf(pinningModes),
  }),
  disabled: flag({ default: false, about: 'do not start the server' }),
  priority: wholeNumber({
    default: 0,
    unit: 'points',
    min: -1000,
    max: 1000,
    about: 'resolves conflicts between servers',
  }),
  timeoutMs: wholeNumber({
    default: 60_000,
    unit: 'ms',
    min: 1,
    max: 86_400_000,
    about: 'call timeout',
  }),
  timeoutMaxMs: wholeNumber({
    default: timeoutMaxDefaultMs,
    unit: 'ms',
    min: 1,
    max: 86_400_000,
    about: 'limit to which progress extends the timeout; if set, the node asks for progress',
  }),
  isolation: text<(typeof configuredIsolations)[number]>({
    default: 'auto',
    about: 'who shares a process or connection: everybody, one session, or one principal',
    ...oneOf(configuredIsolations),
  }),
  questions: optionalFlag(
    'false tells the server that nobody can answer; true lists the tools that need an answer at once',
  ),
  lostState: optionalText<LostStatePolicy>({
    about:
      'whether the first call after a lost process or session fails, or runs and reports the loss; fail if omitted, except for a URL under auto',
    ...oneOf(lostStatePolicies),
  }),
  affinity: optionalText<Affinity>({
    about: 'which calls stay on one replica; auto if omitted',
    ...oneOf(affinities),
  }),
  protocol: text<'auto' | 'legacy' | 'modern'>({
    default: 'auto',
    about: 'the MCP era of the server: modern is 2026-07-28, legacy is any earlier revision',
    ...oneOf(['auto', 'legacy', 'modern'] as const),
  }),
  isolatedMax: optionalWholeNumber({
    unit: 'connections',
    min: 1,
    max: 100_000,
    about: 'limit per node on the connections of single sessions, principals and accounts',
  }),
  allow: nameFilter('may use; empty allows all'),
  deny: nameFilter('may not use; overrides allow'),
  groups: textList({
    about: 'the server is part of /mcp/group/{name} for each name',
    expected: 'a list of names of 1 to 48 characters from A-Z a-z 0-9 _ -, for example [research]',
    test: (value) => /^[A-Za-z0-9_-]{1,48}$/.test(value),
  }),
  whenUnavailable: text<(typeof whenUnavailable)[number]>({
    default: 'keep',
    about: 'whether an unavailable server stays in listings',
    ...oneOf(whenUnavailable),
  }),
  placement: z
    .strictObject({
      where: textMap({ about: 'labels that a node must have to run the server; node is its id', ...labels }),
      replicas: optionalWholeNumber({ unit: 'replicas', min: 1, max: 1000, about: 'how many nodes run the server' }),
      users: optionalText<UserPlacement>({
        about: "whether users' processes run only beside a replica, or on all eligible nodes; replicas if omitted",
        ...oneOf(userPlacements),
      }),
      resources: structure(z.record(z.string(), amount('amount reserved by a replica')).default({}), {
        about: 'node capacity reserved by each replica',
        expected: 'a map of amounts, for example {gpu: 1}',
      }),
      idleMs: optionalWholeNumber({ ...duration, about: 'time without a call after which a replica sleeps' }),
      spread: optionalText({ about: 'node label to spread replicas over', ...filled }),
      exclusive: flag({ default: false, about: 'stop a replica before starting its replacement' }),
      leaseMs: wholeNumber({
        default: 10_000,
        ...duration,
        min: 1000,
        about: 'how long an exclusive replica may run without a quorum',
      }),
    })
    .prefault({}),
  rollout: rolloutKey,
  startTimeoutMs: optionalWholeNumber({ ...duration, about: 'time allowed for starting and initializing the server' }),
  concurrencyMax: wholeNumber({
    default: 1024,
    unit: 'calls',
    min: 1,
    max: 1_000_000,
    about: 'concurrent calls per replica',
  }),
  rateLimit: serverRateLimitKey,
  queueMax: wholeNumber({
    default: 256,
    unit: 'calls',
    min: 0,
    max: 1_000_000,
    about: 'calls that may wait for a free slot',
  }),
  messageBytesMax: wholeNumber({
    default: 16_777_216,
    unit: 'bytes',
    min: 1024,
    max: 268_435_456,
    about: 'largest message accepted from the server',
  }),
  domains: textList({ about: 'subject areas that the server covers', ...nameList }),
  capabilities: structure(z.union([z.array(z.string().min(1)), jsonMap]).default({}), {
    about: 'free-form capabilities for discovery',
    expected: 'a map, or a list of names',
  }),
  enforceCapabilities: optionalFlag('offer only the tools, resources and prompts that capabilities declares'),
  metadata: structure(jsonMap.default({}), { about: 'free-form data', expected: 'a map of JSON values' }),
  tools: structure(z.record(z.string(), tool).default({}), {
    about: 'per-tool settings',
    expected: 'a map from tool names to settings, for example {search: {readOnly: true}}',
  }),
  fallback: structure(z.array(z.string().refine(isServerName)).max(8).nullable().default(null), {
    about: 'servers with the same tools that take a call if this one cannot, in order',
    expected: 'a list of at most 8 server names, for example [secondary]',
  }),
  loadBalancing: overridesOf(policies.loadBalancing, 'overrides orchestration.loadBalancing'),
  healthCheck: overridesOf(policies.healthCheck, 'overrides orchestration.healthCheck'),
  circuitBreaker: overridesOf(policies.circuitBreaker, 'overrides orchestration.circuitBreaker'),
  retry: overridesOf(policies.retry, 'overrides orchestration.retry'),
})

/** Marks an entry that sets `timeoutMaxMs` itself. It is a symbol, so that no printed configuration shows it. */
export const writesTimeoutMax = Symbol('writesTimeoutMax')

/** Set on the incomplete entry of a command, with the keys that would complete it. */
export const completions = Symbol('completions')

export type ServerConfig = Classified<z.output<typeof serverSchema>> & {
  [writesTimeoutMax]?: true
  [writingTools]?: string[]
  [completions]?: Completions
}

/** A compile error here names a key that `model/server/server-keys.ts` lacks, or one that only that table has. */
type Classified<Config, _ extends never = Mismatch<PathsOf<z.output<typeof serverSchema>>, TablePaths>> = Config
type Mismatch<A, B> = Exclude<A, B> | Exclude<B, A>
type PathsOf<Config> = { [Key in keyof Config & string]: Key | `${Key}.${MembersOf<Config[Key]>}` }[keyof Config &
  string]
/** Lists, and maps whose names the user chooses, have no members. */
type MembersOf<Value> = Value extends readonly unknown[] | string | number | boolean | null | undefined
  ? never
  : string extends keyof Value
    ? never
    : keyof Value & string
type TablePaths = PathsOf<{
  [Key in ServerKey]: (typeof serverKeys)[Key] extends { readonly members: infer Members } ? Members : null
}>

type NameFilterShape = Record<'tools' | 'resources' | 'prompts', ReturnType<typeof textList>>

/** Names and patterns of what a server offers, for `allow` and `deny`. */
function nameFilter(verb: string): z.ZodPrefault<z.ZodObject<NameFilterShape>> {
  const names = (what: string): NameFilterShape['tools'] =>
    textList({
      about: `${what} that clients ${verb}`,
      expected: 'a list of names with * as a wildcard, for example [read_*, search]',
      test: (value) => value !== '' && value.length <= patternLengthMax,
    })
  return z
    .strictObject({
      tools: names('tools'),
      resources: names('URIs of resources and of resource templates'),
      prompts: names('prompts'),
    })
    .prefault({})
}

const patternLengthMax = 1000
