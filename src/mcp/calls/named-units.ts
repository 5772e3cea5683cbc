/**
 * Who holds the units that `node.capacity` names, such as GPUs. This is the node's only record of them, for replicas
 * and calls.
 *
 * - A unit belongs to at most one replica, from before its first process starts until its last one has exited.
 * - A unit is lent to at most one call. A call to a server whose replica holds that resource borrows one of the
 *   replica's units, because the process can see no others. Any other call borrows a unit that no replica holds.
 * - The record is not stored. A node ends the processes of its earlier run before it starts any, and hands out nothing
 *   while one of them survives.
 */
import type { Amounts } from '../../model/server/routing-policy.ts'
import type { UnitClaim } from '../routing/admission-queue.ts'

/** The names of units, by resource. */
export type UnitNames = Readonly<Record<string, readonly string[]>>

export type CallUnits = UnitClaim & {
  /** Empty until the claim is taken. */
  readonly names: UnitNames
  /** The CUDA device numbers of its GPUs in a process that sees only its replica's. Undefined for any other process. */
  gpuNumbers(): readonly number[] | undefined
  /** Why waiting would not help, or null. */
  readonly obstacle: string | null
}

export type NamedUnitsOptions = {
  readonly units: UnitNames
  /** What the server's replica on this node reserves, even if it is still waiting for it. */
  readonly reservedBy: (server: string) => Amounts | undefined
  readonly hasLeftovers: () => boolean
  /** A waiting call may fit now. */
  readonly onChange: () => void
}

/** `replica` and `call` name the server whose replica or call holds the unit. Null means that none does. */
type Unit = { readonly name: string; replica: string | null; call: string | null }
type Request = { readonly server: string; readonly amounts: Amounts; grant(names: UnitNames): void }

const leftoverText = 'a process from before the restart of this node cannot be ended, and may hold its devices'

export class NamedUnits {
  readonly #options: NamedUnitsOptions
  readonly #units: ReadonlyMap<string, readonly Unit[]>
  readonly #waiting = new Set<Request>()
  /** The units of each replica, by its `stopped` signal. A start that is retried gets the same units again. */
  readonly #granted = new WeakMap<AbortSignal, UnitNames>()

  constructor(options: NamedUnitsOptions) {
    this.#options = options
    const unitsOf = (names: readonly string[]): Unit[] => names.map((name) => ({ name, replica: null, call: null }))
    this.#units = new Map(Object.entries(options.units).map(([resource, names]) => [resource, unitsOf(names)]))
  }

  /** The amounts whose units have names, rounded up to whole units. Undefined if there are none. */
  namedAmong(amounts: Amounts): Amounts | undefined {
    const named = Object.entries(amounts).filter(([resource, amount]) => amount > 0 && this.#units.has(resource))
    return named.length === 0 ? undefined : Object.fromEntries(named.map(([name, amount]) => [name, Math.ceil(amount)]))
  }

  /**
   * Holds units for a replica until `stopped`. The result is a promise if it has to wait, and never settles after
   * `stopped`.
   */
  holdForReplica(server: string, amounts: Amounts, stopped: AbortSignal): UnitNames | Promise<UnitNames> {
    const granted = this.#granted.get(stopped)
    if (granted !== undefined) return granted
    if (this.#options.hasLeftovers()) throw new Error(leftoverText)
    const waiting = new Promise<UnitNames>((resolve) => {
      if (stopped.aborted) return
      const grant = (names: UnitNames): void => {
        this.#granted.set(stopped, names)
        resolve(names)
      }
      const request = { server, amounts, grant }
      stopped.addEventListener('abort', () => {
        this.#waiting.delete(request)
        for (const unit of this.#named(this.#granted.get(stopped) ?? {})) unit.replica = null
        this.#changed()
      })
      this.#waiting.add(request)
      this.#changed()
    })
    return this.#granted.get(stopped) ?? waiting
  }

  /** Undefined if the call needs no named unit. */
  claimForCall(server: string, demand: Amounts): CallUnits | undefined {
    const amounts = Object.entries(this.namedAmong(demand) ?? {})
    if (amounts.length === 0) return undefined
    const ownerOf = (resource: string): string | null => (this.#options.reservedBy(server)?.[resource] ? server : null)
    const freeOf = (resource: string): Unit[] =>
      this.#of(resource).filter(({ replica, call }) => call === null && replica === ownerOf(resource))
    const names: Record<string, readonly string[]> = {}
    return {
      names,
      gpuNumbers: () => {
        const own = namesOf(this.#of('gpu').filter(({ replica }) => replica === server))
        return ownerOf('gpu') === null ? undefined : names['gpu']?.map((name) => own.indexOf(name))
      },
      obstacle: this.#obstacle(server, amounts),
      pools: amounts.map(([resource]) => `${resource}/${ownerOf(resource) ?? ''}`),
      isFree: () =>
        amounts.every(
          ([resource, amount]) =>
            freeOf(resource).length >= amount && (ownerOf(resource) !== null || !this.#isAwaited(resource)),
        ) && !this.#options.hasLeftovers(),
      take: () => {
        for (const [resource, amount] of amounts) names[resource] = namesOf(freeOf(resource).slice(0, amount))
        for (const unit of this.#named(names)) unit.call = server
      },
      release: () => {
        for (const unit of this.#named(names)) unit.call = null
        this.#serveReplicas()
      },
    }
  }

  #obstacle(server: string, amounts: readonly (readonly [string, number])[]): string | null {
    for (const [resource, amount] of amounts) {
      const reserved = this.#options.reservedBy(server)?.[resource]
      const usable = reserved ?? this.#unreserved(resource)
      if (usable >= amount) continue
      const supply = reserved === undefined ? `replicas leave only ${usable}` : `its replica reserves only ${usable}`
      return `the call needs ${resource} ${amount}, but ${supply}`
    }
    return this.#options.hasLeftovers() ? leftoverText : null
  }

  /** Whether a replica is waiting only for calls to free this resource. If so, new calls must not take it first. */
  #isAwaited(resource: string): boolean {
    return [...this.#waiting].some(
      ({ amounts }) =>
        resource in amounts && Object.entries(amounts).every(([name, amount]) => amount <= this.#unreserved(name)),
    )
  }

  #changed(): void {
    this.#serveReplicas()
    this.#options.onChange()
  }

  #serveReplicas(): void {
    for (const request of this.#waiting) {
      const { server, amounts } = request
      // A call can outlast a restart of its server, so the new process gets the unit that the call was told.
      const chosen = Object.entries(amounts).map(([resource, amount]) => {
        const free = this.#of(resource).filter(({ replica }) => replica === null)
        const usable = [server, null].flatMap((holder) => free.filter(({ call }) => call === holder))
        const taken = usable.slice(0, amount)
        // In the node's order, from which `gpuNumbers` counts.
        return [resource, namesOf(free.filter((unit) => taken.includes(unit)))] as const
      })
      if (chosen.some(([resource, names]) => names.length !== amounts[resource])) continue
      const names = Object.fromEntries(chosen)
      for (const unit of this.#named(names)) unit.replica = server
      this.#waiting.delete(request)
      request.grant(names)
    }
  }

  #unreserved(resource: string): number {
    return this.#of(resource).filter(({ replica }) => replica === null).length
  }

  #of(resource: string): readonly Unit[] {
    return this.#units.get(resource) ?? []
  }

  #named(names: UnitNames): Unit[] {
    return Object.entries(names).flatMap(([resource, own]) =>
      this.#of(resource).filter(({ name }) => own.includes(name)),
    )
  }
}

const namesOf = (units: readonly Unit[]): string[] => units.map(({ name }) => name)

/** The environment variables that tell a process which units it has. */
export function unitVariables(names: UnitNames): Record<string, string> {
  const variables = Object.entries(names).map(([resource, units]) => [
    `QUORATE_RESOURCE_${resource.toUpperCase().replaceAll(/\W/g, '_')}`,
    units.join(','),
  ])
  return { ...Object.fromEntries(variables), ...(names['gpu'] && { CUDA_VISIBLE_DEVICES: names['gpu'].join(',') }) }
}
