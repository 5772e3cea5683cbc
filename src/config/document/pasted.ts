/** Names the look-alike and invisible characters that web pages and word processors introduce. */

const kinds: readonly [pattern: RegExp, name: string, remedy: string, plain: (found: string) => string][] = [
  [/[\u00A0\u2007\u202F]/, 'a no-break space', 'replace it with a plain space', () => ' '],
  [/[\u2000-\u200A\u2028\u2029\u3000]/, 'a Unicode space', 'replace it with a plain space', () => ' '],
  [/[\u00AD\u200B\u200E\u200F\u202A-\u202E\u2060\uFEFF]/, 'an invisible character', 'remove it', () => ''],
  [/[\u2018-\u201F]/, 'a curly quote', 'use straight quotes', (found) => (found < '\u201C' ? "'" : '"')],
  [/[\u2010-\u2015\u2212]/, 'a typographic dash', 'use plain hyphens', () => '-'],
  [/[\uFF0C\uFF1A]/, 'full-width punctuation', 'use the ASCII character', (found) => found.normalize('NFKC')],
  [/\uFFFD/, 'a byte that is not valid UTF-8', 'save the file as UTF-8', () => ' '],
]

/** For example "a curly quote (U+201C); use straight quotes". Undefined if the text has no such character. */
export function describePasted(text: string): string | undefined {
  for (const [pattern, name, remedy] of kinds) {
    const code = pattern.exec(text)?.[0].charCodeAt(0)
    if (code !== undefined) return `${name} (U+${code.toString(16).toUpperCase().padStart(4, '0')}); ${remedy}`
  }
  return undefined
}

/** The text as its author probably meant it. */
export function withoutPasted(text: string): string {
  return kinds.reduce((rest, [pattern, , , plain]) => rest.replaceAll(new RegExp(pattern, 'g'), plain), text)
}

/** A suffix for an error message about `text`, or the empty string. */
export function pastedHint(text: string): string {
  const pasted = describePasted(text)
  return pasted === undefined ? '' : `; found ${pasted}`
}
