/** The mounts of this process, as Linux lists them. Other systems have none. */
import { existsSync, realpathSync } from 'node:fs'
import path from 'node:path'
import { readProc } from './process-tree.ts'

export type Mount = { readonly point: string; readonly options: readonly string[] }

/** A later mount covers an earlier one at the same point. */
export function readMounts(mountinfo = readProc('self/mountinfo')): Mount[] {
  const unescape = (text: string): string =>
    text.replaceAll(/\\([0-7]{3})/g, (_, code: string) => String.fromCodePoint(Number.parseInt(code, 8)))
  return mountinfo
    .split('\n')
    .filter(Boolean)
    .map((line) => {
      const [point = '', options = ''] = line.split(' ').slice(4)
      return { point: unescape(point), options: options.split(',') }
    })
}

/** The mount that holds a file, or will hold it once it is made. */
export function mountOf(file: string, mounts = readMounts()): Mount | undefined {
  let existing = path.resolve(file)
  while (!existsSync(existing)) existing = path.dirname(existing)
  for (let at = realpathSync(existing); ; at = path.dirname(at)) {
    const mount = mounts.findLast(({ point }) => point === at)
    if (mount !== undefined || at === path.dirname(at)) return mount
  }
}
