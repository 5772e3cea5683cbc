/**
 * Lifeguard's local health multiplier (arXiv 1707.00788, section 4.1, "LHA-Probe"), from 0 (healthy) to 7. A node whose
 * probes fail where others succeed, or that has to refute suspicions, is probably slow itself. It then probes less
 * often and waits longer, so it raises fewer false suspicions.
 */
export class LocalHealth {
  #score = 0

  get score(): number {
    return this.#score
  }

  worsen(by: number): void {
    this.#score = Math.min(scoreMax, this.#score + by)
  }

  improve(): void {
    this.#score = Math.max(0, this.#score - 1)
  }

  /** Scales a probe interval or timeout by the current health. */
  stretch(ticks: number): number {
    return ticks * (this.#score + 1)
  }
}

const scoreMax = 7
