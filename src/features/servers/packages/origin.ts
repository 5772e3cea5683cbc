/**
 * Where a package was built. An install script may record the path of its own directory, and expect it to be there when
 * the server runs. A sandbox installs at a path that is the same on every machine, and shows each copy at that path.
 * Without one, a copy cannot be there, so the path is replaced in the text files that contain it.
 *
 * The record travels in the archive, where earlier releases ignore it. A copy reads it before any process can change
 * it.
 */
import fs from 'node:fs'
import path from 'node:path'
import { z } from 'zod'
import { readHead } from '../../../process/sandbox/real-path.ts'
import { outsideLinkSchema, restoreLinks } from './outside-links.ts'

/** The launcher's cache, as a sandboxed install sees it. */
export const sandboxCache = '/run/quorate/cache'

export const originFile = '.quorate-install.json'

const originSchema = z.object({
  /** Absent if no install script has run. */
  builtAt: z.string().min(1).optional(),
  /** The files that contain `builtAt`. */
  files: z.array(z.string()),
  /** Those that the archive had to leave out. */
  links: z.array(outsideLinkSchema).optional(),
  /** For the server's log, at each start. */
  notice: z.string().max(10_000).optional(),
  /** The node's settings that did not apply to the install. */
  warnings: z.array(z.string()).optional(),
})

export type Origin = z.output<typeof originSchema>

/** What a copy remembers of its origin. */
export type Placement = { readonly shownAt?: string; readonly isRewritten?: true } & Pick<Origin, 'notice' | 'warnings'>

const originBytesMax = 2 ** 25
const textBytesMax = 2 ** 26

/** Adapts the new copy in `staged`, which is about to become `code`. `links` are the paths that it has added. */
export function placeCopy(staged: string, code: string, isSandboxed: boolean): Placement & { links: string[] } {
  const { links = [], ...origin } = originOf(staged)
  const placement = withPaths(origin, staged, code, isSandboxed)
  const { made, notices } = restoreLinks(staged, links)
  const notice = [placement.notice ?? [], notices].flat().join('; ')
  return { ...placement, ...(notice !== '' && { notice }), links: made }
}

function withPaths({ builtAt, files, ...told }: Origin, staged: string, code: string, isSandboxed: boolean): Placement {
  if (builtAt === undefined) return told
  if (isSandboxed && path.resolve(builtAt).startsWith(`${sandboxCache}/`))
    return { ...told, shownAt: path.resolve(builtAt) }
  const bytesOf = (text: string): string => Buffer.from(text).toString('latin1')
  for (const file of files.map((each) => path.resolve(staged, each))) {
    const stats = fs.lstatSync(file, { throwIfNoEntry: false })
    if (!stats?.isFile() || stats.size > textBytesMax || !fs.realpathSync(file).startsWith(`${staged}/`)) continue
    const content = fs.readFileSync(file, 'latin1')
    // A path of another length would break a binary file.
    if (!content.includes('\0')) fs.writeFileSync(file, content.split(bytesOf(builtAt)).join(bytesOf(code)), 'latin1')
  }
  return { ...told, ...(files.length > 0 && { isRewritten: true }) }
}

function originOf(code: string): Origin {
  const stats = fs.lstatSync(path.join(code, originFile), { throwIfNoEntry: false })
  if (!stats?.isFile()) return { files: [] }
  try {
    return originSchema.parse(JSON.parse(readHead(path.join(code, originFile), Math.min(stats.size, originBytesMax))))
  } catch {
    return { files: [] }
  }
}
