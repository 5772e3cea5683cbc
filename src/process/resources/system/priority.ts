/**
 * Sets priorities without a delegated cgroup, as sched(7) describes.
 *
 * Each tree is a session. Outside a CPU cgroup, Linux usually makes each session an _autogroup_, and nice values then
 * count only within it. An autogroup has a nice value of its own, which its owner may lower and restore. But the kernel
 * accepts only ten such changes a second from all unprivileged programs together.
 *
 * Elsewhere each thread's nice value counts, and an unprivileged program cannot take that back.
 */
import { existsSync } from 'node:fs'
import { getPriority, setPriority } from 'node:os'
import { cgroupsOf, readKernelFile, writeKernelFile } from '../../../std/os/kernel-files.ts'
import { readStat, threadsOf } from '../../../std/os/process-tree.ts'
import type { TreeReader } from './tree-reader.ts'

const retryMs = 105

export function hasAutogroups(): boolean {
  if (Number(readKernelFile('/proc/sys/kernel/sched_autogroup_enabled')) !== 1) return false
  const { isLegacy, directories } = cgroupsOf('cpu')
  const [outermost] = directories
  // A container sees its own cgroup as the outermost. Only the real root has `release_agent`, or lacks `cgroup.type`.
  if (isLegacy) return directories.length === 1 && existsSync(`${outermost}/release_agent`)
  return !existsSync(`${outermost}/cgroup.type`) && !directories.some((each) => existsSync(`${each}/cpu.weight`))
}

/** `nice` is relative to the node. New threads and children inherit it. */
export function lowerThreads(pids: readonly number[], nice: number): void {
  const value = Math.min(19, getPriority() + nice)
  for (const thread of new Set([...pids, ...pids.flatMap(threadsOf).map(Number)]))
    try {
      if (getPriority(thread) < value) setPriority(thread, value)
    } catch {
      // It has ended, or belongs to another user.
    }
}

type Wish = { readonly nice: number; readonly isRunning: boolean }
type Change = Wish & { readonly pid: number; readonly session: number; readonly before: number }

/** Changes autogroups as fast as the kernel allows, the change that matters most first. */
export class Autogroups {
  /** By tree, the nice value that each of its sessions has. */
  readonly #applied = new WeakMap<TreeReader, Map<number, number>>()
  readonly #pending = new Map<TreeReader, Change[]>()
  #timer: NodeJS.Timeout | null = null

  /** How many running trees still have the node's own priority against their wish. */
  get backlog(): number {
    return [...this.#pending.values()].filter(([change]) => change?.isRunning === true && change.before === 0).length
  }

  /** Call it after each reading too: a child that starts a session gets a new autogroup. */
  set(tree: TreeReader, wish: Wish): void {
    const known = this.#applied.get(tree)
    if (known === undefined && wish.nice === 0) return
    const applied = new Map<number, number>()
    const changes: Change[] = []
    for (const [pid, { stat }] of tree.members) {
      const { session, isZombie } = stat
      if (isZombie || applied.has(session)) continue
      const before = known?.get(session) ?? 0
      applied.set(session, before)
      if (before !== wish.nice) changes.push({ ...wish, pid, session, before })
    }
    this.#applied.set(tree, applied)
    if (changes.length === 0) return this.forget(tree)
    this.#pending.set(tree, changes)
    if (this.#timer === null) this.#write()
  }

  forget(tree: TreeReader): void {
    this.#pending.delete(tree)
  }

  #write(): void {
    this.#timer = null
    const queue = [...this.#pending].sort(([, [a]], [, [b]]) => urgencyOf(b) - urgencyOf(a))
    for (const [tree, changes] of queue) {
      for (let [change] = changes; change !== undefined; [change] = changes) {
        const { pid, session, nice } = change
        if (readStat(pid)?.session === session) {
          if (writeKernelFile(`/proc/${pid}/autogroup`, nice) === 'EAGAIN') {
            this.#timer = setTimeout(() => this.#write(), retryMs).unref()
            return
          }
          this.#applied.get(tree)?.set(session, nice)
        }
        changes.shift()
      }
      this.#pending.delete(tree)
    }
  }
}

/** Running trees and those that get their full priority back come first, and among them the largest changes. */
function urgencyOf(change: Change | undefined): number {
  if (change === undefined) return 0
  const { nice, before, isRunning } = change
  return Math.abs(nice - before) + (isRunning || nice === 0 ? 20 : 0)
}
