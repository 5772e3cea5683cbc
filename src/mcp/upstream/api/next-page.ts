/** Turns the `Link` header of a response into the arguments that fetch the next page. */
import LinkHeader from 'http-link-header'
import { isSecretName, redacted } from '../../../model/secrets.ts'
import type { KnownSecrets } from '../../../std/log/known-secrets.ts'
import type { BaseUrl } from './base-url.ts'
import { ArgumentError, type Arguments, type Target } from './tool.ts'
import { joinPairs } from './values.ts'

export type Page = {
  readonly base: BaseUrl
  /** The path and query that gave the response, after any redirect. */
  readonly requested: string
  readonly secrets: KnownSecrets
  readonly argumentsFor: (next: Target) => Arguments
}

/**
 * Null on the last page. A link that cannot be followed gives arguments that every tool refuses. So this page stays
 * usable, and a loop over all pages fails instead of ending early.
 */
export function nextArguments(header: string | string[] | undefined, page: Page): Arguments | null {
  const text = header?.toString() ?? ''
  if (!/\brel\s*=[^;,]*\bnext\b/i.test(text)) return null
  try {
    const link = nextLink(text)
    return link === undefined ? null : page.argumentsFor(targetOf(link, page))
  } catch (error) {
    if (error instanceof ArgumentError) return { unfollowable: page.secrets.mask(error.message) }
    throw error
  }
}

export function refuseUnfollowable({ unfollowable }: Arguments): void {
  if (typeof unfollowable === 'string')
    throw new ArgumentError(`the API's link to the next page cannot be followed: ${unfollowable.slice(0, 500)}`)
}

function nextLink(header: string): string | undefined {
  try {
    // Header values arrive as one character for each byte.
    const { refs } = LinkHeader.parse(Buffer.from(header, 'latin1').toString())
    return refs.find(({ rel }) => /^'?next'?$/i.test(rel))?.uri
  } catch {
    throw new ArgumentError('the Link header is malformed')
  }
}

function targetOf(link: string, { base, requested, secrets }: Page): Target {
  // Parsing would turn it into a slash, and so disguise an escaped secret.
  if (/^[^?]*\\/.test(link)) throw new ArgumentError('its path has a backslash')
  const from = base.origin + requested
  // Parsing would split a secret that the API has repeated without encoding it.
  const masked = link.replace(/\?.*/s, (search) => secrets.mask(search))
  const target = URL.canParse(masked, from) ? base.locate(new URL(masked, from)) : null
  if (target === null)
    throw new ArgumentError("it leads outside the server's url; set url to the address that the API uses for itself")
  // The next request gets its credential from the entry, as this one did.
  const query = target.query.filter(([name, value]) => !(isSecretName(name) && value === redacted))
  if (secrets.find(target.path).length > 0 || joinPairs(query).includes(redacted))
    throw new ArgumentError('it contains a secret')
  return { path: target.path, query }
}
