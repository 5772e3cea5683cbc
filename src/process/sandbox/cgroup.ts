/** Memory limits through cgroup v2, where the service manager has delegated a subtree to the node. */
import { existsSync, mkdirSync, readdirSync, rmdirSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { processTree } from '../../std/process-tree.ts'
import { readHead } from './real-path.ts'

/** A cgroup with controllers for its children cannot hold processes, so the node lives in this child. */
const nodeLeaf = 'quorate-node'
const prefix = 'sandbox-'

export function ownCgroup(): string | null {
  const [, name] = /^0::(.*)$/m.exec(readHead('/proc/self/cgroup')) ?? []
  return name === undefined ? null : path.join('/sys/fs/cgroup', name)
}

/** The cgroup under which the node may create others, or null. May move the node into a child of `own`. */
export function delegatedCgroup(own: string, uid = process.getuid?.()): string | null {
  const isInLeaf = path.basename(own) === nodeLeaf
  const root = isInLeaf ? path.dirname(own) : own
  if (!/\bmemory\b/.test(readHead(path.join(root, 'cgroup.controllers')))) return null
  try {
    if (!isInLeaf) {
      // Root owns every cgroup, so for root only the name of the leaf shows a delegation.
      if (uid === 0 || statSync(root).uid !== uid) return null
      const members = readHead(path.join(root, 'cgroup.procs')).match(/\d+/g) ?? []
      const ours = processTree(process.pid)
      if (!members.every((pid) => ours.includes(Number(pid)))) return null
      mkdirSync(path.join(root, nodeLeaf), { recursive: true })
      for (const pid of members) writeFileSync(path.join(root, nodeLeaf, 'cgroup.procs'), pid)
    }
    writeFileSync(path.join(root, 'cgroup.subtree_control'), '+memory')
    return root
  } catch {
    return null
  }
}

/** The cgroup of one sandbox. */
export class MemoryCgroup {
  static #created = 0
  /** A process joins by writing its pid to this file. */
  readonly membersFile: string
  readonly #directory: string

  /** Throws if the kernel refuses. */
  constructor(root: string, bytes: number) {
    const ownPrefix = `${prefix}${process.pid}-`
    for (const name of readdirSync(root))
      if (name.startsWith(prefix) && !name.startsWith(ownPrefix)) removeIfEmpty(path.join(root, name))
    MemoryCgroup.#created += 1
    this.#directory = path.join(root, `${ownPrefix}${MemoryCgroup.#created}`)
    this.membersFile = path.join(this.#directory, 'cgroup.procs')
    mkdirSync(this.#directory, { recursive: true })
    writeFileSync(path.join(this.#directory, 'memory.max'), String(bytes))
    writeFileSync(path.join(this.#directory, 'memory.oom.group'), '1')
    const swap = path.join(this.#directory, 'memory.swap.max')
    if (existsSync(swap)) writeFileSync(swap, '0')
  }

  get wasExceeded(): boolean {
    return /^oom_kill [1-9]/m.test(readHead(path.join(this.#directory, 'memory.events')))
  }

  remove(): void {
    removeIfEmpty(this.#directory)
  }
}

function removeIfEmpty(directory: string): void {
  try {
    rmdirSync(directory)
  } catch {
    // A process is still in it. The node's next life tries again.
  }
}
