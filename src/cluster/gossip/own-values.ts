import type { KeyRefusal } from './effects.ts'
import {
  gaugeKeysMax,
  gaugeOwnerBytesMax,
  keyBytesMax,
  stateKeysMax,
  stateOwnerBytesMax,
  stateValueBytesMax,
} from './limits.ts'
import { gaugeEntryBytes, stateEntryBytes, textBytes } from './messages.ts'
import { OwnerValues } from './owner-values.ts'

/**
 * This node's own key-values, the only ones that it writes. A write that exceeds a limit is rejected and changes
 * nothing.
 */
export class OwnValues {
  readonly values: OwnerValues
  /** Oldest first, with the tick of each deletion. */
  #tombstones: { readonly key: string; readonly version: number; readonly tick: number }[] = []

  constructor(generation: number, firstVersion = 0) {
    this.values = new OwnerValues(generation)
    this.#restartAt(firstVersion)
  }

  /**
   * Call with the versions that a peer has of these values. They are ahead only if another process has had this
   * generation, which a clone or a restored image repeats. The peers would keep its values for good, so this skips past them.
   */
  overtake({ state, gauges }: { readonly state: number; readonly gauges: number }): void {
    const { values } = this
    if (state > values.stateVersion && Number.isSafeInteger(2 * state)) this.#restartAt(state + 1)
    if (gauges > values.gaugesVersion && Number.isSafeInteger(2 * gauges)) values.gaugesVersion = gauges + 1
  }

  /** Excludes tombstones. */
  get stateKeyCount(): number {
    return this.values.state.size - this.#tombstones.length
  }

  set(key: string, value: string): KeyRefusal | null {
    const refuse = (why: KeyRefusal['why']): KeyRefusal => ({ class: 'state', key, why })
    if (textBytes(key) > keyBytesMax) return refuse('key-too-long')
    if (textBytes(value) > stateValueBytesMax) return refuse('value-too-long')
    if (this.values.state.get(key)?.value === value) return null
    if (!this.#makeRoom(key, value)) return refuse('too-much')
    this.#write(key, value)
    return null
  }

  delete(key: string, tick: number): void {
    const known = this.values.state.get(key)
    if (known === undefined || known.value === null) return
    this.#write(key, null)
    this.#tombstones.push({ key, version: this.values.stateVersion, tick })
  }

  setGauges(gauges: ReadonlyMap<string, number>): KeyRefusal | null {
    const refuse = (key: string, why: KeyRefusal['why']): KeyRefusal => ({ class: 'gauge', key, why })
    let bytes = 0
    for (const [key, value] of gauges) {
      if (textBytes(key) > keyBytesMax) return refuse(key, 'key-too-long')
      if (!Number.isFinite(value)) return refuse(key, 'not-a-number')
      bytes += gaugeEntryBytes({ key })
      if (bytes > gaugeOwnerBytesMax) return refuse(key, 'too-much')
    }
    if (gauges.size > gaugeKeysMax) return refuse('', 'too-much')
    const { gauges: known } = this.values
    if (known.size === gauges.size && [...gauges].every(([key, value]) => known.get(key) === value)) return null
    this.values.gauges = new Map(gauges)
    this.values.gaugesVersion += 1
    return null
  }

  /** Drops the tombstones of keys that were deleted before the tick. */
  forgetBefore(tick: number): void {
    while ((this.#tombstones[0]?.tick ?? Infinity) < tick) this.#forgetOldest()
  }

  /** A replica with an earlier version then gets the full state, in place of what it has. */
  #restartAt(version: number): void {
    this.values.stateVersion = version
    this.values.forget(version)
    this.#tombstones = []
  }

  #write(key: string, value: string | null): void {
    const { values } = this
    values.stateVersion += 1
    values.state.set(key, { value, version: values.stateVersion })
    this.#tombstones = this.#tombstones.filter((tombstone) => tombstone.key !== key)
  }

  /** Drops tombstones, oldest first, until the value fits. */
  #makeRoom(key: string, value: string): boolean {
    while (!this.#fits(key, value)) {
      if (this.#tombstones.length === 0) return false
      this.#forgetOldest()
    }
    return true
  }

  #fits(key: string, value: string): boolean {
    const { values } = this
    const known = values.state.get(key)
    const freed = known === undefined ? 0 : stateEntryBytes({ key, value: known.value })
    const bytes = values.stateBytes() - freed + stateEntryBytes({ key, value })
    const keys = values.state.size + (known === undefined ? 1 : 0)
    return bytes <= stateOwnerBytesMax && keys <= stateKeysMax
  }

  /** All replicas then drop their tombstones up to this version too: see OwnerValues. */
  #forgetOldest(): void {
    const oldest = this.#tombstones.shift()
    if (oldest !== undefined) this.values.forget(oldest.version)
  }
}
