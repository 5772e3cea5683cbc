import type { ForwardHeaders, IdentityField } from '../identity/caller-headers.ts'
import type { CredentialUse } from './credential-references.ts'
import type { ServerName } from '../ids.ts'
import type { ServerRateLimit } from './rate-limit.ts'
import type { RolloutSettings } from './rollout-settings.ts'
import type { RootsSetting } from './roots.ts'
import type { ListenSettings } from './listen.ts'
import type { OAuthSettings } from './oauth-settings.ts'
import type { PackageSettings } from './package.ts'
import type { SandboxBounds, SandboxSettings } from './sandbox.ts'
import type { TlsSettings } from './server-tls.ts'
import type { VolumeSettings } from './volume.ts'
import type { ApiSettings } from './http-api.ts'

/** A validated `mcpServers` entry with its variables expanded and every default applied. */
export type ConfiguredServer = {
  readonly name: ServerName
  /** The rank after applying `orchestration.priorityOrder`: higher always wins. */
  readonly priority: number
  /** The priority as configured, for display. */
  readonly declaredPriority: number
  /** Default time from a call's start to its result, ms. */
  readonly timeoutMs: number
  /** The limit to which progress notifications can extend `timeoutMs`. */
  readonly timeoutMaxMs: number
  /** The entry sets `timeoutMaxMs` itself, so the node asks for progress where the client does not. */
  readonly asksForProgress?: true
  readonly protocol: 'auto' | 'legacy' | 'modern'
  readonly isolation: 'auto' | 'shared' | 'session' | 'principal'
  /** False tells the server that nobody can answer; see questions.ts. */
  readonly questions?: boolean | null
  /**
   * What the next call gets after its process was replaced: an error, or its result with a lost-state notification.
   * Unset means `fail`.
   */
  readonly lostState?: LostStatePolicy | null
  /** Which calls stay on one replica. Unset means `auto`. */
  readonly affinity?: Affinity | null
  /** The entry sets `loadBalancing` itself, which turns `affinity: auto` off. */
  readonly hasOwnBalancing?: true
  /** Maximum number of per-session and per-principal connections. */
  readonly isolatedMax: number
  /**
   * The entry sets `isolatedMax` itself. Otherwise a program may have further processes while the memory budget has
   * capacity.
   */
  readonly hasOwnIsolatedMax?: true
  /** Filters what clients see, by name or `*` pattern. An empty `allow` list allows everything; `deny` wins. */
  readonly allow: OfferedNames
  readonly deny: OfferedNames
  /** Sorted and unique. */
  readonly groups: readonly string[]
  readonly whenUnavailable: 'keep' | 'hide'
  readonly pinning?: 'off' | 'report' | 'withhold'
  /** Set if the command speaks HTTP. An adapter in its sandbox translates, so its `link` is still stdio. */
  readonly listen?: ListenSettings | null
  readonly sandbox?: SandboxSettings | null
  /** Unset means the default, which only the executing node applies; see `rootsFor`. */
  readonly roots?: RootsSetting | null
  readonly volume?: VolumeSettings | null
  readonly package?: PackageSettings | null
  /** The installed package or the upload that a node runs. Null while there is none yet. */
  readonly packageId?: string | null
  /** Set if `link` leads to a plain HTTP API. */
  readonly api?: ApiSettings | null
  /** The headers of a client's request that an HTTP server receives. */
  readonly forwardHeaders?: ForwardHeaders | null
  readonly identityHeaders?: Readonly<Record<string, IdentityField>> | null
  /** The variables and credentials whose values do not block a result; see secrets/team.ts. */
  readonly publicValues?: readonly string[] | null
  /** Set if `link` or `endpoints` refer to stored credentials. */
  readonly credentials?: CredentialUse
  /** The values of its `${credential:NAME}` references, on a node that is about to run it. */
  readonly secrets?: Readonly<Record<string, string>>
  /** For a registered server with credentials: the digest of its definition, by which they are bound to it. */
  readonly recipient?: string
  /**
   * For a registered command: a digest of the secrets that it may see, and its incarnation. Only definitions that agree
   * in it share a sandbox home.
   */
  readonly trustDomain?: string
  /** Set in one principal's copy of a personal server. */
  readonly account?: string
  readonly startTimeoutMs: number
  readonly concurrencyMax: number
  readonly queueMax: number
  readonly rateLimit?: ServerRateLimit | null
  readonly messageBytesMax: number
  readonly placement: PlacementPolicy
  /** Unset means the defaults; read it with `rolloutSettingsOf`. */
  readonly rollout?: RolloutSettings | null
  /** The servers that take a call in its place, in order. */
  readonly fallback?: readonly string[] | null
  /** `allow` and `deny` include what `capabilities` declare. */
  readonly enforceCapabilities?: boolean | null
  readonly domains: readonly string[]
  /** Free-form, as configured: a list of names or a map. */
  readonly capabilities: readonly string[] | Readonly<Record<string, unknown>>
  readonly metadata: Readonly<Record<string, unknown>>
  /** Keyed by the server's own tool names. */
  readonly tools: Readonly<Record<string, ToolPolicy>>
  readonly loadBalancing: { readonly strategy: BalancingStrategy }
  readonly healthCheck: HealthCheckPolicy
  readonly circuitBreaker: CircuitBreakerPolicy
  readonly retry: Readonly<Record<'maxAttempts' | 'initialDelayMs' | 'maxDelayMs' | 'budgetPercent', number>>
  /** Empty unless the server has `endpoints`, in which case `link.url` is the first of them. */
  readonly endpoints: readonly ServerEndpoint[]
  readonly link:
    | {
        readonly kind: 'stdio'
        readonly command: string
        readonly args: readonly string[]
        /** Added to the minimal environment (PATH, HOME, USER, LANG, TMPDIR, ...). */
        readonly env: Readonly<Record<string, string>>
        readonly cwd: string | null
        /** Set for a process whose volume has a path of its own, at which a sandbox shows it. */
        readonly volumePath?: string | undefined
        /** Set for a sandboxed server that was registered through the API. */
        readonly sandboxBounds?: SandboxBounds
        /**
         * The GPUs whose devices its sandbox gets: the replica's own units, or all if the node names none or lends them
         * to calls.
         */
        readonly gpus?: readonly string[] | 'all'
        /**
         * Set for a process of a package: its copy, and the node's interpreter that runs it. With a `layer`, the copy
         * is shared, and the sandbox puts the process's changes into that directory's `code`.
         */
        readonly package?: {
          readonly directory: string
          readonly programs: readonly string[]
          readonly layer?: string | undefined
          /** The path at which a sandbox shows the directory. */
          readonly shownAt?: string | undefined
          /** What the install has to say in the server's log. */
          readonly notice?: string | undefined
          /** The `uv run` that the command stands for. The server gets uv's settings too, because it may run uv itself. */
          readonly replaced?: { readonly command: string; readonly args: readonly string[] } | undefined
          /** What to do if the process ends because it lacks a module. */
          readonly missingModuleAdvice?: string | undefined
          /** The node's settings that did not apply to the install. */
          readonly warnings?: readonly string[] | undefined
        }
      }
    | {
        readonly kind: 'http'
        readonly url: string
        readonly headers: Readonly<Record<string, string>>
        readonly oauth?: OAuthSettings
        readonly tls?: TlsSettings
        /** `sse` is the HTTP+SSE transport of revision 2024-11-05. `inferred` is detected on the first connection. */
        readonly transport: 'streamable-http' | 'sse' | 'inferred'
      }
    /** Runs inside the node's process. The code that adds the server supplies its links. */
    | { readonly kind: 'in-process' }
}

export const timeoutMaxDefaultMs = 1_800_000
/** The default of a program's `isolatedMax`. */
export const isolatedProcesses = 64

export const affinities = ['auto', 'principal', 'none'] as const
export type Affinity = (typeof affinities)[number]

export const lostStatePolicies = ['fail', 'notify'] as const
export type LostStatePolicy = (typeof lostStatePolicies)[number]

export const userPlacements = ['replicas', 'spread'] as const
export type UserPlacement = (typeof userPlacements)[number]

export type PlacementPolicy = {
  /** Null runs a replica on every eligible node. */
  readonly replicas: number | null
  readonly where: Readonly<Record<string, string>>
  readonly resources: Readonly<Record<string, number>>
  readonly spread: string | null
  readonly exclusive: boolean
  readonly leaseMs: number
  /** A replica sleeps after this long without a call. Unset means never. */
  readonly idleMs?: number | null
  /** Where users' processes run. Unset means `replicas`; read it with `spreadsUsers`. */
  readonly users?: UserPlacement | null
}

export type ToolPolicy = {
  readonly requires: readonly string[]
  /** Amounts of `node.capacity`; memory is in bytes. */
  readonly resources: Readonly<Record<string, number>>
  readonly timeoutMs: number | null
  readonly readOnly: boolean
  readonly idempotent: boolean
}

export const balancingStrategies = [
  'round_robin',
  'weighted_response_time',
  'least_connections',
  'p2c_ewma',
  'resource_aware',
] as const
export type BalancingStrategy = (typeof balancingStrategies)[number]

export type HealthCheckPolicy = {
  readonly enabled: boolean
  readonly intervalMs: number
  readonly timeoutMs: number
  readonly failureThreshold: number
  readonly method: 'ping' | 'list' | 'resources' | 'http'
  readonly path: string | null
  readonly logLevel: 'debug' | 'info' | 'warn' | 'error'
}

export type CircuitBreakerPolicy = {
  readonly enabled: boolean
  readonly failureThreshold: number
  readonly recoveryTimeoutMs: number
  readonly halfOpenMaxCalls: number
  readonly successThreshold: number
}

export const endpointTiers = ['primary', 'secondary', 'tertiary'] as const
export type EndpointTier = (typeof endpointTiers)[number]
export type ServerEndpoint = { readonly url: string; readonly weight: number; readonly tier: EndpointTier }

/** Resources are matched by URI, and resource templates by their URI template. */
export type OfferedNames = Readonly<Record<'tools' | 'resources' | 'prompts', readonly string[]>>
