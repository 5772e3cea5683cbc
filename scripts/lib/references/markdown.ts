/** What the generators share: reading the source, and writing Markdown. */
import { readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { repositoryRoot } from '../node-process.ts'

export const sourcePath = (file: string): string => path.join(repositoryRoot, 'src', file)
export const source = (file: string): string => readFileSync(sourcePath(file), 'utf8')

export function sourceFiles(): string[] {
  return readdirSync(sourcePath('.'), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts'))
    .toSorted()
}

export const code = (text: string): string => `\`${text}\``

/** Escapes what Markdown would read as markup, except in code spans. */
export function plain(text: string): string {
  return text.replaceAll(/`[^`]*`|[*<$]|(?<![a-z\d_])_+|_+(?![a-z\d_])/gi, (found) =>
    found.startsWith('`') ? found : found.replaceAll(/./g, String.raw`\$&`),
  )
}

/** A first word that looks like a name in code, such as `timeoutMs` or `p2c_ewma`, keeps its case. */
export function sentence(text: string): string {
  return plain(text.replace(/^[a-z](?![a-z]*[A-Z\d_.][a-zA-Z])/, (first) => first.toUpperCase()).replace(/\.?$/, '.'))
}

/** `remedy` completes "give it ...", and says where the description belongs. */
export function described(text: string | undefined, name: string, remedy: string): string {
  if (text === undefined || text.trim() === '') throw new Error(`${name} has no description; give it ${remedy}`)
  return sentence(text)
}

export function table(head: string[], rows: (string | number)[][]): string {
  return [head, head.map(() => '-'), ...rows]
    .map((cells) => `| ${cells.map((cell) => String(cell).replaceAll('|', String.raw`\|`)).join(' | ')} |`)
    .join('\n')
}

export const list = (items: string[]): string => items.map((item) => `- ${item}`).join('\n')
export const blocks = (...parts: string[]): string => parts.filter((part) => part !== '').join('\n\n')

/** Groups the items under their headings, in the order of first appearance. */
export function sections<Item>(
  items: readonly Item[],
  headingOf: (item: Item) => string,
  render: (members: Item[]) => string,
): string {
  return blocks(
    ...[...new Set(items.map(headingOf))].flatMap((heading) => [
      heading,
      render(items.filter((item) => headingOf(item) === heading)),
    ]),
  )
}
