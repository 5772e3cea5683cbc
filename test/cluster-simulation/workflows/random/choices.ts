/** The choices of one seed. Each feature is on or off for the whole seed, so that rare pairs are not drowned out. */
import { Random } from '../../../../src/std/random.ts'

export class Choices extends Random {
  readonly #features = new Map<string, boolean>()

  chance = (percent: number): boolean => this.below(100) < percent
  pick = <Value>(values: readonly Value[]): Value | undefined => values[this.below(values.length || 1)]

  /** Whether this seed has the feature. */
  has = (feature: string, percent = 60): boolean => {
    if (!this.#features.has(feature)) this.#features.set(feature, this.chance(percent))
    return this.#features.get(feature)
  }

  /** Whether to use the feature at this place. */
  uses = (feature: string, percent: number): boolean => this.has(feature) && this.chance(percent)

  /** A random part of these keys. */
  some = (keys: object, percent = 40): object =>
    Object.fromEntries(Object.entries(keys).filter(([key]) => this.uses(key, percent)))
}
