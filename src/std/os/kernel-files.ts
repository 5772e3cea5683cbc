/** The small files of Linux's /proc and /sys. They may vanish at any time, and other systems have none. */
import { closeSync, openSync, readSync, writeFileSync } from 'node:fs'

export type ReadFile = (file: string) => string

/** These files report no size, for which `readFileSync` would allocate anew each time. */
const buffer = Buffer.allocUnsafeSlow(8192)

/** Empty if it cannot be read. Only for ASCII content. It stops after a part that `isLast`. */
export function readKernelFile(file: string, isLast?: (part: string) => boolean): string {
  let descriptor: number | undefined
  try {
    descriptor = openSync(file, 'r')
    let text = ''
    for (let bytes = readSync(descriptor, buffer); bytes > 0; bytes = readSync(descriptor, buffer)) {
      const part = buffer.toString('latin1', 0, bytes)
      text += part
      if (isLast?.(part)) break
    }
    return text
  } catch {
    return ''
  } finally {
    if (descriptor !== undefined) closeSync(descriptor)
  }
}

/** Returns the error code if the kernel refuses. */
export function writeKernelFile(file: string, value: string | number): string | null {
  try {
    writeFileSync(file, String(value))
    return null
  } catch (error) {
    return (error as NodeJS.ErrnoException).code ?? 'EIO'
  }
}

/** The number in the line `NAME 1` or `NAME: 1`, or 0 if there is none. */
export function fieldOf(text: string, name: string): number {
  return Number(new RegExp(`^${name}:?\\s+(\\d+)`, 'm').exec(text)?.[1] ?? 0)
}

export type Cgroups = { readonly isLegacy: boolean; readonly directories: readonly string[] }

/**
 * The directories of this process's cgroup and its ancestors for a controller, outermost first. Some may not exist: a
 * container with cgroup v1 sees its own cgroup as the outermost.
 */
export function cgroupsOf(controller: 'cpu' | 'memory' | 'pids', read: ReadFile = readKernelFile): Cgroups {
  const groups = read('/proc/self/cgroup')
  const legacy = new RegExp(`^\\d+:(?:\\w+,)*${controller}(?:,\\w+)*:(.*)$`, 'm').exec(groups)?.[1]
  const names = (legacy ?? /^0::(.*)$/m.exec(groups)?.[1] ?? '').split('/').filter((name) => name !== '')
  const root = legacy === undefined ? '/sys/fs/cgroup' : `/sys/fs/cgroup/${controller}`
  const directories = Array.from({ length: names.length + 1 }, (_, depth) => [root, ...names.slice(0, depth)].join('/'))
  return { isLegacy: legacy !== undefined, directories }
}
