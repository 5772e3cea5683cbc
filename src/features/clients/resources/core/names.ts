/** Compares entity names, ignoring case, accents and separators and tolerating typos. */
import { distance } from 'fastest-levenshtein'

/** Scripts that use no spaces yield one word per character. `C++` and `C#` keep their suffixes. */
export function wordsOf(text: string): string[] {
  const spaced = text.replaceAll(/[\p{Ideographic}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Thai}]/gu, ' $& ')
  return spaced.match(/[\p{L}\p{M}\p{N}]+[+#]*/gu) ?? []
}

/** Equal for `order_lines`, `OrderLines` and `order lines`, but not for `1.10` and `11.0`. */
export function normalize(name: string): string {
  const plain = name
    .normalize('NFKD')
    .replaceAll(/[\u0300-\u036F]/g, '')
    .toLowerCase()
  return (
    wordsOf(plain)
      .join(' ')
      .replaceAll(/(?<!\d) | (?!\d)/g, '') || plain
  )
}

/** Only the start of a longer name is searched for words. */
const searchedLengthMax = 256

/** Whether one word of the name, or several in a row, have this normalized form. */
export function hasWords(name: string, key: string): boolean {
  const words = wordsOf(name.slice(0, searchedLengthMax))
  // The last word may have been cut.
  if (name.length > searchedLengthMax) words.pop()
  return words.some((_, start) => {
    for (let end = start + 1; end <= words.length; end += 1) {
      const phrase = normalize(words.slice(start, end).join(' '))
      if (phrase === key) return true
      if (!key.startsWith(phrase)) break
    }
    return false
  })
}

/** The share of characters that two normalized names have in common, from 0 to 1. A different number is not a typo. */
export function similarity(a: string, b: string): number {
  const edits = distance(a, b)
  const length = Math.max(a.length, b.length)
  if (edits >= length || a.replaceAll(/[^\d ]/g, '') !== b.replaceAll(/[^\d ]/g, '')) return 0
  return (length - (edits === 2 && isTransposition(a, b) ? 1 : edits)) / length
}

function isTransposition(a: string, b: string): boolean {
  let at = 0
  while (a[at] === b[at]) at += 1
  return a[at] === b[at + 1] && a[at + 1] === b[at] && a.slice(at + 2) === b.slice(at + 2)
}
