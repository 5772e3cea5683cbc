import { closest, distance } from 'fastest-levenshtein'

/** The end of a message about an unknown name. Empty unless a known name is close to it. */
export function suggestion(name: string, known: readonly string[]): string {
  const nearest = known.length === 0 ? undefined : closest(name, known)
  return nearest !== undefined && distance(name, nearest) <= 3 ? `; did you mean ${nearest}?` : ''
}
