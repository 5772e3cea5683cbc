/** Turns a response's link to its next page, in the `Link` header or in the body, into the arguments that fetch it. */
import LinkHeader from 'http-link-header'
import { isSecretName, redacted } from '../../../model/secrets.ts'
import type { KnownSecrets } from '../../../std/log/known-secrets.ts'
import type { BaseUrl } from './base-url.ts'
import { percentDecoded } from './paths.ts'
import { ArgumentError, type Arguments, type Target } from './tool.ts'
import { joinPairs } from './values.ts'

export type Page = {
  readonly base: BaseUrl
  /** The path and query that gave the response, after any redirect. */
  readonly requested: string
  readonly secrets: KnownSecrets
  readonly argumentsFor: (next: Target) => Arguments
}

type Links = { readonly header: string | string[] | undefined; readonly inBody: readonly string[] | undefined }

/**
 * Null on the last page. A link that cannot be followed gives arguments that every tool refuses. So this page stays
 * usable, and a loop over all pages fails instead of ending early.
 */
export function nextArguments({ header, inBody = [] }: Links, page: Page): Arguments | null {
  const text = header?.toString() ?? ''
  try {
    // A header with other relations, such as a deprecation, says nothing about pages.
    const link = /\brel\s*=[^;,]*\bnext\b/i.test(text) ? nextLink(text) : undefined
    const target = link === undefined ? targetInBody(inBody, page) : link === null ? null : targetOf(link, page)
    return target && page.argumentsFor(target)
  } catch (error) {
    if (error instanceof ArgumentError) return { unfollowable: page.secrets.mask(error.message) }
    throw error
  }
}

export function refuseUnfollowable({ unfollowable }: Arguments): void {
  if (typeof unfollowable === 'string')
    throw new ArgumentError(`the API's link to the next page cannot be followed: ${unfollowable.slice(0, 500)}`)
}

/** Null if the header says that there is no next page, as Sentry's does. */
function nextLink(header: string): string | null | undefined {
  try {
    // Header values arrive as one character for each byte.
    const { refs } = LinkHeader.parse(Buffer.from(header, 'latin1').toString())
    const next = refs.find(({ rel }) => /^'?next'?$/i.test(rel))
    return next?.['results'] === 'false' ? null : next?.uri
  } catch {
    throw new ArgumentError('the Link header is malformed')
  }
}

/** Under such a key there may also be a cursor, or a link to the next item. A next page has the request's own path. */
function targetInBody(links: readonly string[], page: Page): Target | null {
  if (links.length === 0) return null
  const from = new URL(page.base.origin + page.requested)
  const pathOf = ({ pathname }: URL): string => (percentDecoded(pathname) ?? pathname).replace(/\/$/, '')
  const link = links.find(
    (each) => URL.canParse(each, from.href) && /[/?]/.test(each) && pathOf(new URL(each, from)) === pathOf(from),
  )
  if (link === undefined) return null
  const queryOf = (url: URL): string => {
    const pairs = [...url.searchParams].filter(([name]) => !page.base.setsParameter(name))
    return JSON.stringify(pairs.map((pair) => JSON.stringify(pair)).toSorted())
  }
  return queryOf(new URL(link, from)) === queryOf(from) ? null : targetOf(link, page)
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
