/**
 * The result of an HTTP API has `next` only if the API gives a link. With a cursor, `next` is null, so a step that pages
 * by `output.next` would take the first page for the whole list. This file finds that mistake.
 */
import { ValueError } from '../../../expressions/budget.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Template } from '../definition/template.ts'
import type { Draft, TaskRef } from './draft.ts'
import { evaluate } from './evaluate.ts'

type Path = readonly string[]

type Member = { readonly path: Path; readonly value: unknown }

/** Names are compared in lower case, and without punctuation. A cursor's name consists only of words about paging. */
const pagingWords =
  /^(?:x|link|next|end|page|paging|pagination|results?|search|start|id|key|num|number|token|offset|cursor|mark|marker|bookmark|scroll|after|continue|continuation)+$/
const forwardWord = /^(?:x|link)?next|continu/
/** These may also name the position of this page. */
const positionWord = /^(?!start).*(?:cursor|marker|bookmark|scroll|after|pag.*token|offset)/
const nextLinkName = /^(?:x|odata)?next(?:page)?(?:url|uri|link|href)?$/
const backwardName = /^(?:prev|before|startcursor)/
const moreName = /^(?:has(?:more|next(?:page)?)|more)$/
const lastName = /^(?:is)?last(?:page)?$/
const totalName = /^(?:total(?:count|items|results|records|elements|size|entries|hits)?|nbhits)$/
const pageCountName = /^(?:total|nb|num)pages$|^(?:pagecount|lastpage)$/
const pageName = /^(?:current)?page(?:number)?$/
const offsetName = /^(?:offset|skip|start|startat)$/
/** A link that leads to a next page has been followed already. Any other leads to this page, or to a record. */
const link = /^(?:https?:\/\/|\/[^+=]*$)|\?[^=]+=/i
/** `after` and `offset` also name a filter by time, and a time zone. */
const time = /^\d{4}-\d\d-\d\d(?:$|[T ])|^[+-]\d\d:\d\d$/
const depthMax = 3
/** Bounds the time that the patterns take. */
const nameLengthMax = 32

/** Call it when `hasNext` is false for the first page. Throws ValueError if that is only for want of a link. */
export function refuseUnfollowedCursor(draft: Draft, hasNext: Template, page: TaskRef): void {
  const output = draft.output(draft.get(page.key).result ?? 'null')
  if (!isObject(output) || output['next'] !== null || !('status' in output && 'body' in output)) return
  const sign = signOfMore(output)
  if (sign === undefined || hasNext.paths.some((path) => overlaps(path, ['output', ...sign.path]))) return
  if (!goesOnWithLink(draft, hasNext, page, output)) return
  throw new ValueError(
    `${expressionOf(sign.path)} says that there are more pages, but output.next is null because the API gives no link; to read them, ${adviceFor(sign)}; to read only the first page, remove "pages"`,
  )
}

type Sign = { readonly kind: 'cursor' | 'flag' | 'count'; readonly path: Path }

function adviceFor({ kind, path }: Sign): string {
  const value = expressionOf(path)
  const parameter = "put the API's parameter for the next page into pages.next"
  if (kind === 'flag') return `write "while: ${value}", and ${parameter}`
  if (kind === 'count') return `compare "page" with that number in pages.while, and ${parameter}`
  return `write "while: ${expressionOf(path, '?')}.orValue(null) != null" and "next: { query: { CURSOR: '\${{ ${value} }}' } }", where CURSOR is the API's name for that parameter`
}

function expressionOf(path: Path, optional = ''): string {
  const field = (key: string): string =>
    /^[a-z_]\w*$/i.test(key) ? `.${optional}${key}` : `[${optional}${JSON.stringify(key)}]`
  return `output${path.map(field).join('')}`
}

/** The value which says that more pages follow. Some APIs give a cursor on the last page too, beside a flag. */
function signOfMore({ body, headers }: Record<string, unknown>): Sign | undefined {
  const members = [...membersOf(body, ['body']), ...membersOf(headers, ['headers'])]
  const has = (name: RegExp, value: unknown): Member | undefined =>
    named(members, name).find((member) => member.value === value)
  if (has(moreName, false) || has(lastName, true)) return undefined
  // An empty link says that this is the last page. A total may count items that the caller cannot see.
  const hasEmptyLink = (has(nextLinkName, null) ?? has(nextLinkName, '')) !== undefined
  const found = {
    cursor: cursorIn(members, hasEmptyLink),
    flag: has(moreName, true),
    count: hasEmptyLink ? undefined : unreachedCountIn(members),
  }
  for (const kind of ['cursor', 'flag', 'count'] as const)
    if (found[kind] !== undefined) return { kind, path: found[kind].path }
  return undefined
}

function cursorIn(members: readonly Member[], hasEmptyLink: boolean): Member | undefined {
  const ofPaging = named(members, pagingWords)
  const total = Number(named(members, totalName)[0]?.value ?? Infinity)
  const isToken = ({ value }: Member): boolean =>
    typeof value === 'string' && !['', '0'].includes(value) && !link.test(value)
  const isNumber = ({ value }: Member): boolean =>
    typeof value !== 'boolean' && !Array.isArray(value) && Number(value) > 0
  const isPastEnd = (member: Member): boolean => nameOf(member).endsWith('offset') && Number(member.value) >= total
  const forward = named(ofPaging, forwardWord)
  if (forward.length > 0) return forward.find((each) => (isToken(each) || isNumber(each)) && !isPastEnd(each))
  // An API that gives a way back from the first page gives both positions on every page.
  if (hasEmptyLink || named(members, backwardName).some(isToken)) return undefined
  return named(ofPaging, positionWord).find(
    (each) => isToken(each) && !isNumber(each) && !time.test(String(each.value)),
  )
}

/** A total can also be a price, and the step can begin at a later page. So it counts only on a page that says it is first. */
function unreachedCountIn(members: readonly Member[]): Member | undefined {
  const positions = [
    ...named(members, pageName).map(({ value }) => value === 1),
    ...named(members, offsetName).map(({ value }) => value === 0),
  ]
  if (!positions.includes(true) || positions.includes(false)) return undefined
  const length = members.reduce((most, { value }) => Math.max(most, Array.isArray(value) ? value.length : 0), 0)
  const above = (name: RegExp, count: number): Member | undefined =>
    named(members, name).find(({ value }) => typeof value === 'number' && value > count)
  if (named(members, pageCountName).length > 0) return above(pageCountName, 1)
  return length > 0 ? above(totalName, length) : undefined
}

/** It does not look into lists, which hold the items. */
function membersOf(value: unknown, path: Path): Member[] {
  if (!isObject(value)) return [{ path, value }]
  if (path.length > depthMax) return []
  return Object.entries(value).flatMap(([key, member]) => membersOf(member, [...path, key]))
}

/** False if the condition has a reason of its own to stop, such as a limit of pages. */
function goesOnWithLink(draft: Draft, hasNext: Template, page: TaskRef, output: object): boolean {
  try {
    return evaluate(draft, hasNext, page, { output: { ...output, next: {} } }) === true
  } catch (error) {
    if (error instanceof ValueError) return false
    throw error
  }
}

const nameOf = ({ path }: Member): string => (path.at(-1) ?? '').toLowerCase().replaceAll(/[^a-z]/g, '')

const named = (members: readonly Member[], name: RegExp): Member[] =>
  members.filter((member) => nameOf(member).length <= nameLengthMax && name.test(nameOf(member)))

/** `output.?next` is listed as the whole of `output`, so that does not count. */
const overlaps = (read: Path, cursor: Path): boolean =>
  read.length > 1 && read.every((key, at) => at >= cursor.length || key === cursor[at])
