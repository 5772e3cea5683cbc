/** Joins names for a message, and counts those beyond the limit. */
export function shortList(names: readonly string[], shownMax = 10): string {
  const shown = names.slice(0, shownMax).join(', ')
  return names.length > shownMax ? `${shown} and ${names.length - shownMax} more` : shown
}

/** The same for a sentence: `n1, n2 and n3`. */
export function namesInWords(names: readonly string[], shownMax = 10): string {
  if (names.length < 2 || names.length > shownMax) return shortList(names, shownMax)
  return `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`
}
