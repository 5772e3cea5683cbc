/**
 * Gathers a principal's "holdings": what the cluster holds for it, such as sessions, runs and volumes. Each feature
 * lists its own kind (state/holding-source.ts). This file also ends what a leaked secret has left pending.
 *
 * One log entry, a rotation of the key, declares a secret leaked. From then on, whatever could act for it asks
 * `Policy.hasLeaked` first, so it has no effect even if the serving node dies at once. The records are deleted
 * afterwards: by the serving node before it answers, and by every other node when it sees the rotation.
 *
 * Things whose author is not recorded are reported as unattributed, so that an incomplete list never seems complete.
 */
import { ignoreRefusal } from '../../../mcp/calls/ignore-refusal.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import type { View } from '../../../operations/operation.ts'
import type { Invoke, OperationRegistry } from '../../../operations/registry.ts'
import type { Held, HoldingPorts, HoldingSource, Versioned } from '../../../state/holding-source.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Stage } from '../../../std/stage.ts'
import type { Authorizer } from '../access/authorizer.ts'
import type { holdings } from '../access/operations.ts'
import { counted } from '../../../std/text/plural.ts'
import { authorsState } from './state.ts'

export type HoldingViews = View<typeof holdings>
export type Holding = Held & { readonly source: HoldingSource }

export type HoldingsOptions = {
  readonly sources: readonly HoldingSource[]
  /** What operators and admins change that never has an author, in words. */
  readonly unrecorded: readonly string[]
  readonly ports: HoldingPorts
  readonly access: Authorizer
  readonly operations: Pick<OperationRegistry, 'find' | 'list'>
}

const namesShownMax = 5
const namesListedMax = 10_000
const batchMax = 50

export class Holdings {
  readonly #options: HoldingsOptions
  readonly #authors: ModuleHandle<typeof authorsState>
  /** The leaks that this node has cleared up: their log time, by key id. */
  readonly #cleared = new Map<string | undefined, number>()

  constructor(options: HoldingsOptions) {
    this.#options = options
    this.#authors = options.ports.module(authorsState)
  }

  of(principal: Principal, isWanted: (source: HoldingSource) => boolean): Holding[] {
    const { sources, ports } = this.#options
    return sources.filter(isWanted).flatMap((source) => {
      const listed = source.text === undefined ? (source.list?.(ports, principal) ?? []) : [{ id: '' }]
      const authored = this.#authored(source, principal).flatMap(({ record, ...held }) =>
        (record?.by ?? []).filter(({ id }) => id === principal.id).map((origin) => ({ ...held, origin })),
      )
      return distinct([...listed, ...authored].map((held) => ({ ...held, source })))
    })
  }

  /** What the principal's roles let it change, where no record says who did. Only an admin may see the `names`. */
  unattributed(principal: Principal, { names }: { readonly names: boolean }): HoldingViews {
    const { sources, unrecorded, access, operations } = this.#options
    const grants = access.grantsOf({ principal })
    const isAllowed = (name = ''): boolean => {
      const operation = operations.find(name)
      return operation !== undefined && grants.allowsOperation(operation)
    }
    const unknown = sources
      .filter(({ authored }) => isAllowed(authored?.operation))
      .flatMap((source) =>
        this.#authored(source, principal).flatMap(({ record, version, ...held }) =>
          record?.version === version ? [] : [{ ...held, source }],
        ),
      )
    const isWriter = operations
      .list()
      .some(({ name, mutates, permission }) => mutates && ['operate', 'admin'].includes(permission) && isAllowed(name))
    const other = { kind: 'other', text: `any changes to ${unrecorded.join(', ')}, and any deletions` } as const
    return [...viewsOf(unknown, names), ...(isWriter ? [other] : [])]
  }

  /** Those of the things that a leaked secret of the principal's key has made. */
  leaked(principal: Principal, things = this.of(principal, endsOnLeak)): Holding[] {
    const policy = this.#options.access.policies.current
    return distinct(things).filter(({ origin }) => origin !== undefined && policy.hasLeaked(principal.id, origin))
  }

  /** Ends what a removed person had. If a new key has the name, what came after the removal stays. */
  async endRemoved(principal: Principal, removedAt: number, hasSuccessor: boolean): Promise<void> {
    const things = this.of(principal, ({ onRemove }) => onRemove === 'ends')
    await this.end(things.filter(({ origin }) => !hasSuccessor || (origin?.at ?? Infinity) <= removedAt))
  }

  async end(things: readonly Holding[]): Promise<void> {
    for (let at = 0; at < things.length; at += batchMax) {
      const batch = things.slice(at, at + batchMax)
      await Promise.all(batch.map(async (held) => await held.source.end?.(this.#options.ports, held)))
    }
  }

  /** Ends what is left of every leak. It is called again after a failure. */
  async clearLeaks(): Promise<void> {
    for (const { principal, at } of this.#options.access.policies.current.leaks) {
      if (this.#cleared.get(principal.keyId) === at) continue
      await this.end(this.leaked(principal))
      this.#cleared.set(principal.keyId, at)
    }
  }

  /** The stage of operations that notes the authors of `authored` things. */
  readonly noteAuthors: Stage<Invoke> = (next) => {
    const { sources } = this.#options
    const watched = new Set(sources.map(({ authored }) => authored?.operation))
    return (invocation) => {
      const { operation, context } = invocation
      const { principal } = context.request
      if (!watched.has(operation.name) || principal === null) return next(invocation)
      return next(invocation).then((output) => this.#note(operation.name, output, principal).then(() => output))
    }
  }

  async #note(operation: string, output: unknown, principal: Principal): Promise<void> {
    const sources = this.#options.sources.filter(({ authored }) => authored?.operation === operation)
    const written = sources[0]?.authored?.written(output as never)
    if (written === undefined) return
    const prefix = `${operation}/`
    const present = new Set(sources.flatMap((source) => this.#authored(source).map(({ id }) => prefix + id)))
    const outdated = this.#authors.tables.writes.keys({ prefix }).filter((key) => !present.has(key))
    const { id, keyId, rotations = 0 } = principal
    const note = { key: prefix + written.id, version: written.version, author: { id, keyId, rotations } }
    // The write has succeeded. Without the note, it is reported as unattributed.
    await ignoreRefusal(this.#authors.propose('note', { ...note, outdated: outdated.slice(0, batchMax) }))
    // A rotation may have declared the secret leaked while this request ran.
    await this.end(
      this.leaked(
        principal,
        this.of(principal, (source) => sources.includes(source) && endsOnLeak(source)),
      ),
    )
  }

  #authored({ authored }: HoldingSource, asker?: Principal): (Versioned & { readonly record: AuthorRecord })[] {
    const { writes } = this.#authors.tables
    const all = (authored?.all(this.#options.ports) ?? []).filter(({ id }) => !asker || !authored?.isOwn?.(id, asker))
    return all.map((each) => ({ ...each, record: writes.get(`${authored?.operation}/${each.id}`) }))
  }
}

type AuthorRecord = ReturnType<ModuleHandle<typeof authorsState>['tables']['writes']['get']>

export function endsOnLeak({ onLeak }: HoldingSource): boolean {
  return onLeak === 'ends'
}

/** One line for each source. */
export function viewsOf(things: readonly Holding[], hasNames = true): HoldingViews {
  return [...new Set(things.map(({ source }) => source))].map((source) => {
    const { kind, noun, text } = source
    const names = distinct(things.filter((each) => each.source === source)).map(({ id, name = id }) => name)
    const unique = [...new Set(names)].filter((name) => hasNames && name !== '')
    const shown = [...unique.slice(0, namesShownMax), ...(unique.length > namesShownMax ? ['...'] : [])]
    const amount = counted(names.length, noun)
    if (text !== undefined) return { kind, text }
    return {
      kind,
      text: shown.length === 0 ? amount : `${amount} (${shown.join(', ')})`,
      ...(unique.length > namesShownMax && { names: unique.slice(0, namesListedMax) }),
    }
  })
}

function distinct(things: readonly Holding[]): Holding[] {
  return [...new Map(things.map((each) => [`${each.source.noun}/${each.id}`, each])).values()]
}
