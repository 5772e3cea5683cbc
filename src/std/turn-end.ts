/**
 * Lets concurrent tasks continue together, in their order of arrival, once the event loop has read all ready sockets.
 * Running each stage for a whole batch keeps its code in the CPU caches. No timer is involved, so a lone task hardly
 * waits.
 */
export class TurnEnd {
  #reached: Promise<void> | null = null

  wait(): Promise<void> {
    return (this.#reached ??= new Promise((resolve) => {
      setImmediate(() => {
        this.#reached = null
        resolve()
      })
    }))
  }
}
