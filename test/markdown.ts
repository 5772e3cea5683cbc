/**
 * Reads the links and headings of Markdown pages. All paths are relative to a root: the repository or an installed
 * package.
 */
import { existsSync, readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'

export type Link = { readonly file: string; readonly anchor: string | undefined }

export const captures = (text: string, pattern: RegExp): string[] =>
  [...text.matchAll(pattern)].map(([, found = '']) => found)

const prose = (root: string, page: string): string =>
  readFileSync(path.join(root, page), 'utf8').replaceAll(/^ *```[^]*?^ *```/gm, '')

/** The pages at the root, and those of the manual. */
export function pagesIn(root: string): string[] {
  const manual = readdirSync(path.join(root, 'docs'), { recursive: true, encoding: 'utf8' })
  return [...readdirSync(root), ...manual.map((name) => `docs/${name}`)].filter((name) => name.endsWith('.md'))
}

export function linksOf(root: string, page: string): Link[] {
  return captures(prose(root, page).replaceAll(/`[^`\n]*`/g, ''), /\]\((?![a-z]+:)([^)\s]+)\)/g).map((link) => {
    const [file = '', anchor] = link.split('#')
    return { file: file === '' ? page : path.join(path.dirname(page), file), anchor }
  })
}

export const slugOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replaceAll(/[^\w -]/g, '')
    .replaceAll(' ', '-')

/** As on GitHub, a repeated heading gets a number. */
function anchorsOf(root: string, page: string): string[] {
  const slugs = captures(prose(root, page), /^#+ (.*)/gm).map(slugOf)
  return slugs.map((slug, index) => {
    const earlier = slugs.slice(0, index).filter((other) => other === slug).length
    return earlier === 0 ? slug : `${slug}-${earlier}`
  })
}

export function isBroken(root: string, { file, anchor }: Link): boolean {
  return !existsSync(path.join(root, file)) || (anchor !== undefined && !anchorsOf(root, file).includes(anchor))
}
