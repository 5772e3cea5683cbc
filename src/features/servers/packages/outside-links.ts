/**
 * Links that an install has made to files of its machine, as a Python venv has one to its interpreter. No archive may
 * hold such a link, so the origin record lists them, and each copy gets them anew.
 */
import fs from 'node:fs'
import path from 'node:path'
import { z } from 'zod'
import { isWithin } from '../../../model/server/sandbox.ts'
import { realPath } from '../../../process/sandbox/real-path.ts'
import { findOnPath } from '../../../process/sandbox/support.ts'

export const outsideLinkSchema = z.object({
  path: z.string(),
  /** Absolute, unless it is another link of the package. */
  target: z.string(),
  /** For a link to Python: the name with its version, such as `python3.12`. A venv works with no other. */
  python: z.string().optional(),
})

export type OutsideLink = z.output<typeof outsideLinkSchema>

/** `builtAt` is where the package was when the link was made. */
export function outsideLinkOf(link: string, written: string, builtAt: string): OutsideLink {
  const absolute = path.resolve(builtAt, path.dirname(link), written)
  if (isWithin(absolute, builtAt)) return { path: link, target: written }
  const python = pythonAt(absolute)
  return { path: link, target: absolute, ...(python !== undefined && { python }) }
}

/** Returns the links that it has made, and a sentence for the server's log on each Python that this node lacks. */
export function restoreLinks(code: string, links: readonly OutsideLink[]): { made: string[]; notices: string[] } {
  const notices = new Map<string, string>()
  const made = links.flatMap(({ path: link, target, python }) => {
    const place = path.resolve(code, link)
    const parent = path.dirname(place)
    // The node itself writes to the top level of a copy, and must not be led elsewhere.
    if (!parent.startsWith(`${code}/`) || realPath(parent).path !== parent) return []
    if (realPath(parent).kind !== 'directory' || fs.lstatSync(place, { throwIfNoEntry: false })) return []
    const found =
      python === undefined || pythonAt(target) === python ? target : findOnPath(python, process.env['PATH'] ?? '', '/')
    if (found === null)
      notices.set(
        `${python}`,
        `the install has linked ${link} to ${python}, which this node lacks; install it, or place the server elsewhere`,
      )
    fs.symlinkSync(found ?? target, place)
    return [link]
  })
  return { made, notices: [...notices.values()] }
}

function pythonAt(file: string): string | undefined {
  const { path: real, kind } = realPath(file)
  return kind === 'file' ? /^python3\.\d+$/.exec(path.basename(real))?.[0] : undefined
}
