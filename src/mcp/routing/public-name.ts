import { sha256Hex } from '../../std/hash.ts'
import type { ServerName } from '../../model/ids.ts'

/**
 * On a shared endpoint, a tool or prompt is named `{server}__{name}` or keeps its original name. A name over 64
 * characters is truncated and ends with a stable hash of the whole. Public names are looked up in the catalog, never
 * parsed.
 */
export const publicNameCharactersMax = 64

const hashDigits = 8

export function publicName(server: ServerName, own: string): string {
  const whole = `${server}__${own}`
  const safe = whole.replaceAll(/[^\w.-]+/g, '_')
  // The hash keeps `a b` and `a_b` apart, whichever of them exist.
  return safe === whole ? fittedName(whole) : withHash(safe, whole)
}

/** The prefixed name with characters outside MCP's alphabet left in. It is not listed, but stays callable. */
export function literalName(server: ServerName, own: string): string {
  return fittedName(`${server}__${own}`)
}

export function fittedName(whole: string): string {
  return whole.length <= publicNameCharactersMax ? whole : withHash(whole, whole)
}

function withHash(shown: string, whole: string): string {
  // Do not cut a surrogate pair in half.
  const head = shown.slice(0, publicNameCharactersMax - hashDigits - 1).replace(/[\uD800-\uDBFF]$/, '')
  return `${head}_${sha256Hex(whole).slice(0, hashDigits)}`
}

/** A pattern may match any name under which some endpoint could list the tool. */
export function namesOf(server: ServerName, own: string): string[] {
  return [...new Set([`${server}__${own}`, own, publicName(server, own), literalName(server, own)])]
}
