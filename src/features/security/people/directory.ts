/**
 * Records who uses the cluster: API keys, users of the issuer and users of an embedding program alike.
 *
 * A request only updates a note in memory, with the person's name, roles and time of last use. Each node writes its
 * notes to the log in batches: within seconds if the person, name or roles are new, and otherwise every five minutes. A
 * reader who needs the exact last use asks the nodes for their unwritten notes.
 */
import { keyNameOf, type Principal } from '../../../model/identity/principal.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { firstBatch, ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { Identity } from '../access/authenticator.ts'
import { principalOf } from '../access/core/policy.ts'
import type { PolicyStore } from '../access/policy-store.ts'
import { merged, peopleMax, type peopleState, type Sighting } from './state.ts'

export type Notes = readonly (readonly [id: string, sighting: Sighting])[]

type Ports = LoopPorts & {
  readonly state: ModuleHandle<typeof peopleState>
  readonly policies: Pick<PolicyStore, 'current' | 'state'>
}

/** `principal` is the object that the note was made from. The requests of one credential share it. */
type Note = { readonly principal: Principal; readonly sighting: Sighting; usedAt: number }

const idLengthMax = 1024
const rolesMax = 64
const newsDelayMs = 3000
const useDelayMs = 300_000

export class PeopleDirectory {
  readonly #ports: Ports
  readonly #loop: ReconcileLoop
  readonly #unwritten = new Map<string, Note>()

  constructor(ports: Ports) {
    this.#ports = ports
    this.#loop = new ReconcileLoop(() => this.write(), ports)
  }

  /** Called for every request. */
  noteUse({ principal, profile }: Identity): void {
    if (principal === null) return
    const { clock, policies, state } = this.#ports
    const { id, issuer = null } = principal
    const note = this.#unwritten.get(id)
    const usedAt = Math.floor(clock.now())
    if (note?.principal === principal) {
      note.usedAt = usedAt
      return
    }
    if (id.length > idLengthMax || (note === undefined && this.#unwritten.size >= peopleMax)) return
    const roles = principal.roles.filter((role) => policies.current.roles.has(role)).slice(0, rolesMax)
    const { name = null, issuedAt = 0, grounds } = profile ?? {}
    const sighting = merged(this.find(id), { name, issuedAt, issuer, roles, ...this.#storable(grounds), usedAt })
    this.#unwritten.set(id, { principal, sighting, usedAt })
    const stored = state.tables.seen.get(id)
    const isKnown =
      stored?.name === sighting.name &&
      stored.issuer === sighting.issuer &&
      sameValue([stored.roles, stored.grounds], [sighting.roles, sighting.grounds])
    this.#loop.trigger(isKnown ? useDelayMs : newsDelayMs)
  }

  #storable(grounds: Sighting['grounds']): Pick<Sighting, 'grounds'> {
    if (grounds === undefined) return {}
    const { jwt, roles } = this.#ports.policies.current
    const values = grounds.values.filter((value) => jwt?.roleMap !== undefined || roles.has(value))
    return values.length > rolesMax ? {} : { grounds: { ...grounds, values } }
  }

  get unwritten(): Notes {
    return Array.from(this.#unwritten, ([id, { sighting, usedAt }]) => [id, { ...sighting, usedAt }])
  }

  find(id: string): Sighting | undefined {
    const stored = this.#ports.state.tables.seen.get(id)
    const note = this.#unwritten.get(id)
    return note === undefined ? stored : merged(stored, { ...note.sighting, usedAt: note.usedAt })
  }

  /** The name from the issuer. A key has none, because its id is its name. */
  nameOf(id: string): string | null {
    if (keyNameOf(id) !== null) return null
    return this.find(id)?.name ?? this.#ports.policies.state.tables.removals.get(id)?.name ?? null
  }

  /** Everyone who has a key, has made a request or was removed. */
  ids(): Set<string> {
    const { state, policies } = this.#ports
    const keys = policies.current.keys.map((key) => principalOf(key).id)
    return new Set([
      ...keys,
      ...state.tables.seen.keys(),
      ...this.#unwritten.keys(),
      ...policies.state.tables.removals.keys(),
    ])
  }

  /** Writes the notes that exist now. */
  async write(): Promise<void> {
    const { state } = this.#ports
    for (let rest = this.unwritten; rest.length > 0;) {
      const batch = firstBatch(rest)
      const notes = batch.map(([id]) => this.#unwritten.get(id))
      await state.propose('note', batch)
      for (const [at, [id, { usedAt }]] of batch.entries())
        if (this.#unwritten.get(id) === notes[at] && notes[at]?.usedAt === usedAt) this.#unwritten.delete(id)
      rest = rest.slice(batch.length)
    }
    if (this.#unwritten.size > 0) this.#loop.trigger(useDelayMs)
  }

  stop(): void {
    this.#loop.stop()
  }
}
