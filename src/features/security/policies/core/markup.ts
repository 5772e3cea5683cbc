/**
 * Whatever its content type says, a body with tags may be read as XML, whose elements are fields that a policy must
 * check. It may also be a message in HTML, which has no fields. This file tells the two apart.
 */

const htmlElements = `a abbr address article aside b base blockquote body br button caption center cite code col colgroup
  dd del details dfn div dl dt em fieldset figcaption figure font footer form h[1-6] head header hr html i iframe img input
  ins kbd label legend li link main mark meta nav noscript ol option p picture pre q s samp script section select small
  source span strike strong style sub summary sup table tbody td textarea tfoot th thead time title tr tt u ul var wbr`

const quoted = `"[^"<]*"|'[^'<]*'`
const htmlTag = String.raw`(?:${htmlElements.split(/\s+/).join('|')})(?:\s+[a-z][a-z\d:-]*\s*=\s*(?:${quoted})){0,100}\s*/?>`
const otherMarkup = new RegExp(`<!(?:ENTITY|ATTLIST)|<(?![!?/]|${htmlTag})`)

/**
 * A message in HTML may happen to be well-formed XML, but its headings and classes are no fields. Its names must be in
 * lower case, so the rule for plain text still finds an element or an attribute that is a field.
 */
export const hasOnlyHtmlTags = (text: string): boolean => !otherMarkup.test(text)

/** A heading, a table's cell or a part of a sentence, in HTML, a feed or speech markup. Those never write `Title`. */
export const isProseElement = (name: string): boolean =>
  /^(?:h[1-6]|title|caption|th|td|p|li|span|b|i|em|strong|emphasis)$/i.test(name) && !/[A-Z][a-z]/.test(name)

const tagOrLiteral = new RegExp(
  String.raw`<!--[^]*?(?:-->|$)|<!\[CDATA\[[^]*?(?:\]\]>|$)|<\?[^]*?(?:\?>|$)|(</?[\p{L}_][^<>"']*(?:(?:${quoted})[^<>"']*){0,100}>)`,
  'gu',
)
const values = new RegExp(quoted, 'g')

/** An XML document without the names of its elements and attributes. What looks like a tag in a comment or CDATA stays. */
export function withoutXmlNames(document: string): string {
  return document.replaceAll(tagOrLiteral, (whole, tag: string | undefined) =>
    tag === undefined ? whole : `\n${tag.match(values)?.join('\n') ?? ''}\n`,
  )
}
