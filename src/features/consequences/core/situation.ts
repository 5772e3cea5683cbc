/** One state of the cluster, present or proposed, reduced to what the questions about it need. */
import type { KeepingLimits } from '../../servers/packages/views.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { Policy } from '../../security/access/core/policy.ts'
import type { Uses } from '../../security/trust/core/reach.ts'
import type { Consequence } from '../operations.ts'
import type { WebhookState } from '../../workflows/state/records.ts'
import type { MemoryUse } from '../../workflows/core/memory/orphans.ts'
import type { GroupDefinition } from '../../../model/server/group.ts'
import type { ToolOutline } from '../../../model/server/http-api.ts'

export type Situation = {
  readonly access: Policy
  /** The present tool lists, even in a proposed situation. `servers` says how the change would alter them. */
  readonly catalog: Catalog
  readonly servers: ReadonlyMap<string, ServerFacts>
  readonly workflows: ReadonlyMap<string, Uses & { readonly isExposed: boolean; readonly hasResultTool?: boolean }>
  /** The workflows that have a memory, and what their definitions use of it. */
  readonly memories?: ReadonlyMap<string, MemoryUse | undefined>
  /** Whom the schedules run as. Paused ones are left out. */
  readonly schedules: ReadonlyMap<string, RequestContext>
  readonly webhooks: ReadonlyMap<string, Omit<WebhookState, 'verify'>>
  readonly groups: ReadonlyMap<string, GroupDefinition>
  readonly policies: readonly PolicyFacts[]
}

export type ServerFacts = {
  readonly isDisabled: boolean
  readonly groups: readonly string[]
  /** Set for a proposed definition, which may list any tool that this lets through. */
  readonly mayOffer?: (tool: string) => boolean
  /** Whether a proposed definition finds what the present one has stored. Default: it does. */
  readonly finds?: (stored: Pick<Stored, 'place' | 'user' | 'limits'>) => boolean
  /** Whether a proposed definition leaves the files beside the code in use until the server's next start. */
  readonly changesCopyLater?: boolean
  /** Whether files beside the code move into the volume, unless the proposed code cannot run from there. */
  readonly mayStore?: (limits: KeepingLimits) => boolean
  /** The earlier version whose process has started with this `volume.bytesMax`, if the limit has changed since. */
  readonly versionStartedWith?: (bytesMax: number) => number | undefined
  /** Set for a proposed definition that gives an API other tools. */
  readonly toolChange?: ToolChange | undefined
}

/** All tools, also hidden ones, and the patterns that the proposed definition has for them. */
export type ToolChange = Readonly<Record<'before' | 'after', readonly ToolOutline[]>> &
  Readonly<Record<'allow' | 'deny', readonly string[]>>

export type PolicyFacts = {
  readonly name: string
  readonly tools: readonly string[]
  readonly mode: 'enforce' | 'report'
  readonly when: string | null
  readonly check: { readonly tool: string } | null
}

/** Files or an account. A personal credential has no server, and what all users share has no user. */
export type Stored = {
  readonly place: 'volume' | 'home' | 'layer' | 'login' | 'credential'
  readonly server: string | null
  readonly user: { readonly key: string; readonly principal: string | null } | null
  readonly limits?: KeepingLimits | undefined
}

/** Something that does not work. It is the same fault in two situations if `kind`, `name` and `target` are equal. */
export type Fault = Pick<Consequence, 'kind' | 'name' | 'text'> & { readonly target: string }
