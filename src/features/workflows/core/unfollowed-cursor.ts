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

/** Names are compared in lower case, and without punctuation. */
const cursorName = /^(?:(?:x|link)?next(?:page)?(?:cursor|token|offset|marker)?|continuation(?:token)?)$/
const moreName = /^(?:has(?:more|next(?:page)?)|more)$/
const lastName = /^(?:is)?last(?:page)?$/
const totalName = /^total(?:count)?$/
/** A link that leads to a next page has been followed already. Any other leads to this page, or to a record. */
const link = /^(?:https?:\/\/|\/[^+=]*$)|\?[^=]+=/i
const depthMax = 3

/** Call it when `hasNext` is false for the first page. Throws ValueError if that is only for want of a link. */
export function refuseUnfollowedCursor(draft: Draft, hasNext: Template, page: TaskRef): void {
  const output = draft.output(draft.get(page.key).result ?? 'null')
  if (!isObject(output) || output['next'] !== null || !('status' in output && 'body' in output)) return
  const cursor = cursorIn(output)
  if (cursor === undefined || hasNext.paths.some((path) => overlaps(path, ['output', ...cursor]))) return
  if (!goesOnWithLink(draft, hasNext, page, output)) return
  const field = (key: string): string => (/^[a-z_]\w*$/i.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`)
  const optional = (key: string): string => field(key).replace(/^[.[]/, '$&?')
  const value = `output${cursor.map(field).join('')}`
  const condition = moreName.test(plain(cursor.at(-1) ?? ''))
    ? `"while: ${value}", and put the API's parameter for the next page into pages.next`
    : `"while: output${cursor.map(optional).join('')}.orValue(null) != null" and "next: { query: { CURSOR: '\${{ ${value} }}' } }", where CURSOR is the API's name for that parameter`
  throw new ValueError(
    `${value} says that there are more pages, but output.next is null because the API gives no link; to read them, write ${condition}; to read only the first page, remove "pages"`,
  )
}

/** The path of a value which says that more pages follow. Some APIs give a cursor on the last page too, beside a flag. */
function cursorIn({ body, headers }: Record<string, unknown>): Path | undefined {
  const members = [...membersOf(body, ['body']), ...membersOf(headers, ['headers'])]
  const named = (name: RegExp): typeof members => members.filter(({ path }) => name.test(plain(path.at(-1) ?? '')))
  const flags = named(moreName)
  if (flags.some(({ value }) => value === false) || named(lastName).some(({ value }) => value === true))
    return undefined
  const total = Number(named(totalName)[0]?.value ?? Infinity)
  const isCursor = (value: unknown): boolean =>
    typeof value === 'string'
      ? !['', '0'].includes(value) && !link.test(value)
      : typeof value !== 'boolean' && Number(value) > 0
  const isPastEnd = ({ path, value }: (typeof members)[number]): boolean =>
    plain(path.at(-1) ?? '').endsWith('offset') && Number(value) >= total
  const cursor = named(cursorName).find((member) => isCursor(member.value) && !isPastEnd(member))
  return (cursor ?? flags.find(({ value }) => value === true))?.path
}

/** The values outside of lists, which hold the items. */
function membersOf(value: unknown, path: Path): { path: Path; value: unknown }[] {
  if (Array.isArray(value)) return []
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

const plain = (name: string): string => name.toLowerCase().replaceAll(/[^a-z]/g, '')

/** `output.?next` is listed as the whole of `output`, so that does not count. */
const overlaps = (read: Path, cursor: Path): boolean =>
  read.length > 1 && read.every((key, at) => at >= cursor.length || key === cursor[at])
