/** Reads the three date formats of HTTP, and RFC 3339. */
export function parseHttpDate(text: string): number | undefined {
  const isAsctime = /^\w{3} \w{3} [ \d]\d \d\d:\d\d:\d\d \d{4}$/.test(text)
  const hasZone = /\d\d:\d\d:\d\d(?:\.\d+)? ?(?:GMT|UTC|Z|[+-]\d\d:?\d\d)$/.test(text)
  if (!isAsctime && !hasZone) return undefined
  const time = Date.parse(isAsctime ? `${text} GMT` : text)
  return Number.isNaN(time) ? undefined : time
}
