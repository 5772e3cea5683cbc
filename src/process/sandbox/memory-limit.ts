import type { Clock, Timer } from '../../std/clock.ts'
import { treeBytes } from '../../std/process-tree.ts'
import { delegatedCgroup, MemoryCgroup, ownCgroup } from './cgroup.ts'

/** Enforces `sandbox.memory` with a cgroup where one is delegated, and by sampling the processes otherwise. */
export class MemoryLimit {
  readonly reason: string
  readonly #bytes: number
  readonly #cgroup: MemoryCgroup | null
  #timer: Timer | null = null

  constructor(bytes: number) {
    this.#bytes = bytes
    this.reason = `exceeded its memory limit of ${Math.round(bytes / 2 ** 20)} MiB (sandbox.memory)`
    this.#cgroup = createCgroup(bytes)
  }

  get method(): 'cgroup' | 'sampler' {
    return this.#cgroup === null ? 'sampler' : 'cgroup'
  }

  get wasKilledByKernel(): boolean {
    return this.#cgroup?.wasExceeded === true
  }

  /** Makes the command join the cgroup before it can start another process. */
  wrap(command: readonly string[]): readonly string[] {
    if (this.#cgroup === null) return command
    return ['/bin/sh', '-c', 'echo $$ > "$0" && exec "$@"', this.#cgroup.membersFile, ...command]
  }

  watch(pid: number, clock: Clock, onExceeded: () => void): void {
    if (this.#cgroup !== null) return
    this.#timer = clock.after(sampleEveryMs, () => {
      if (treeBytes(pid) > this.#bytes) onExceeded()
      else this.watch(pid, clock, onExceeded)
    })
  }

  close(): void {
    this.#timer?.cancel()
    this.#cgroup?.remove()
  }
}

const sampleEveryMs = 250

function createCgroup(bytes: number): MemoryCgroup | null {
  const own = ownCgroup()
  const root = own === null ? null : delegatedCgroup(own)
  try {
    return root === null ? null : new MemoryCgroup(root, bytes)
  } catch {
    return null
  }
}
