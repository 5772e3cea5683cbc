/**
 * Enforcement through cgroup v2, where the service manager has delegated a subtree to the node:
 *
 *     quorate-node/          the node; a cgroup with controllers for its children cannot hold processes
 *     quorate-servers/PID-N  one for each tree
 */
import { mkdirSync, readdirSync, rmdirSync, statSync } from 'node:fs'
import path from 'node:path'
import { fieldOf, readKernelFile, writeKernelFile } from '../../../std/os/kernel-files.ts'
import { processTree } from '../../../std/os/process-tree.ts'
import { weightOf } from '../core/priorities.ts'
import { cacheBytesIn } from './supplies.ts'

const nodeLeaf = 'quorate-node'
const serversBranch = 'quorate-servers'
const ordinaryWeight = 100
/** Against all servers together. They keep a fifth of a core that the node wants entirely. */
const nodeWeight = 400

export type Delegation = { readonly directory: string; readonly controllers: readonly string[] }

export function ownCgroup(): string | null {
  const [, name] = /^0::(.*)$/m.exec(readKernelFile('/proc/self/cgroup')) ?? []
  return name === undefined ? null : path.join('/sys/fs/cgroup', name)
}

/** Under a user's own service manager, the user owns every cgroup, whether or not it is delegated. */
export function isSurelyDelegated(own: string, uid = process.getuid?.()): boolean {
  return path.basename(own) === nodeLeaf || (ownerOf(own) === uid && ownerOf(path.dirname(own)) !== uid)
}

/**
 * Creates the branch for servers with those of the `wanted` controllers that exist. May move the node into its leaf.
 */
export function takeDelegation(own: string, wanted: readonly string[], uid = process.getuid?.()): Delegation | null {
  const isInLeaf = path.basename(own) === nodeLeaf
  const root = isInLeaf ? path.dirname(own) : own
  const offered = readKernelFile(`${root}/cgroup.controllers`).split(/\s+/)
  const controllers = wanted.filter((name) => offered.includes(name))
  if (controllers.length === 0) return null
  const directory = path.join(root, serversBranch)
  try {
    if (!isInLeaf && !moveToLeaf(root, uid)) return null
    mkdirSync(directory, { recursive: true })
    for (const entry of readdirSync(directory, { withFileTypes: true }))
      if (entry.isDirectory()) removeIfEmpty(path.join(directory, entry.name))
  } catch {
    return null
  }
  const enabling = controllers.map((name) => `+${name}`).join(' ')
  for (const each of [root, directory])
    if (writeKernelFile(`${each}/cgroup.subtree_control`, enabling) !== null) return null
  if (controllers.includes('cpu')) writeKernelFile(`${root}/${nodeLeaf}/cpu.weight`, nodeWeight)
  return { directory, controllers }
}

function moveToLeaf(root: string, uid: number | undefined): boolean {
  // Root owns every cgroup, so for root only the name of the leaf shows a delegation.
  if (uid === 0 || ownerOf(root) !== uid) return false
  const members = readKernelFile(`${root}/cgroup.procs`).match(/\d+/g) ?? []
  const ours = processTree(process.pid)
  if (!members.every((pid) => ours.includes(Number(pid)))) return false
  mkdirSync(path.join(root, nodeLeaf), { recursive: true })
  for (const pid of members) writeKernelFile(`${root}/${nodeLeaf}/cgroup.procs`, pid)
  return true
}

/** The cgroup of one tree. A setting whose controller is not delegated has no effect. */
export class TreeCgroup {
  static #created = 0
  /** Cgroups that still held a process when their tree ended. */
  static #leftovers: string[] = []
  readonly directory: string
  readonly #memoryMax: number
  #isAtOwnLimit: boolean

  /** Throws if the kernel refuses. */
  constructor(parent: string, memoryMax: number | null) {
    TreeCgroup.#created += 1
    this.directory = path.join(parent, `${process.pid}-${TreeCgroup.#created}`)
    this.#memoryMax = memoryMax ?? Infinity
    this.#isAtOwnLimit = memoryMax !== null
    mkdirSync(this.directory, { recursive: true })
    this.#set('memory.oom.group', 1)
    if (memoryMax === null) return
    this.#set('memory.max', memoryMax)
    this.#set('memory.swap.max', 0)
  }

  get killedFor(): 'limit' | 'shortage' | null {
    const events = readKernelFile(`${this.directory}/memory.events`)
    if (fieldOf(events, 'oom_kill') === 0) return null
    // `oom` counts only the times that this cgroup's own limit was reached.
    return this.#isAtOwnLimit && fieldOf(events, 'oom') > 0 ? 'limit' : 'shortage'
  }

  get members(): number[] {
    return (readKernelFile(`${this.directory}/cgroup.procs`).match(/\d+/g) ?? []).map(Number)
  }

  setNice(nice: number): void {
    this.#set('cpu.weight', Math.max(1, Math.round(ordinaryWeight * weightOf(nice))))
  }

  /** Starts from the kernel's own count, which includes what the node cannot see. */
  allowMore(resource: 'memory' | 'processes', amount: number): void {
    const current = readKernelFile(`${this.directory}/${resource === 'memory' ? 'memory' : 'pids'}.current`)
    if (current === '') return
    if (resource === 'processes') return this.#set('pids.max', Number(current) + amount)
    const ceiling =
      Math.max(0, Number(current) - cacheBytesIn(readKernelFile(`${this.directory}/memory.stat`))) + amount
    this.#isAtOwnLimit = this.#memoryMax <= ceiling
    this.#set('memory.max', Math.min(this.#memoryMax, ceiling))
  }

  kill(): void {
    this.#set('cgroup.kill', 1)
  }

  remove(): void {
    TreeCgroup.#leftovers = [...TreeCgroup.#leftovers, this.directory].filter((each) => !removeIfEmpty(each))
  }

  #set(name: string, value: number): void {
    writeKernelFile(`${this.directory}/${name}`, value)
  }
}

function ownerOf(directory: string): number | null {
  try {
    return statSync(directory).uid
  } catch {
    return null
  }
}

/** False if a process is still in it. */
function removeIfEmpty(directory: string): boolean {
  try {
    rmdirSync(directory)
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'EBUSY'
  }
}
