/**
 * A step with `pages` calls its tool for one page after another. Each page's result is stored, and at the end the list
 * of all items. parts.ts explains the generator.
 */
import { ValueError } from '../../../expressions/budget.ts'
import { toText } from '../../../expressions/value.ts'
import { isObject } from '../../../std/is-object.ts'
import { checkValue, jsonBudget } from '../../../std/json/json-budget.ts'
import { jsonIdentity } from '../../../std/json/json-identity.ts'
import type { PagesAction } from '../definition/step.ts'
import { partKey } from '../base/task-key.ts'
import type { Draft, TaskRef } from './draft.ts'
import { evaluate, evaluateCondition, unexpected } from './evaluate.ts'
import { endWith, runPart, type Parts } from './parts.ts'
import { failureOf } from './task.ts'
import { refuseUnfollowedCursor } from './unfollowed-cursor.ts'

export function* readPages(draft: Draft, ref: TaskRef<PagesAction>): Parts {
  const { hasNext, next, max } = ref.action
  const first = draft.read(draft.get(ref.key).input ?? '{}') as Record<string, unknown>
  const pages: TaskRef[] = []
  const requested = new Set<string>()
  const size = { characters: 0, values: 0 }
  for (let args: unknown = first; ;) {
    const identity = jsonIdentity(args, () => undefined)
    if (requested.has(identity))
      throw new ValueError(
        `page ${pages.length + 1} would repeat the arguments of an earlier page; check pages.while and pages.next`,
      )
    requested.add(identity)

    const page = draft.ref(partKey(ref.key, 'page', pages.length))
    const task = yield* runPart(draft, page.key, args)
    if (task.status !== 'succeeded') return endWith(draft, ref, task)
    pages.push(page)
    const items = failingPage(draft, page, () => itemsOf(draft, ref.action, page))
    size.characters += toText(items).length
    size.values += checkValue(items)
    if (size.characters > jsonBudget.bytes || size.values > jsonBudget.values)
      throw new ValueError(
        `the items of ${pages.length} pages exceed the limit of ${jsonBudget.bytes} bytes or ${jsonBudget.values} values; keep fewer fields in pages.items`,
      )

    // If the next page is recorded already, use its arguments. An expression that reads the clock could give others
    // now.
    const recorded = draft.get(partKey(ref.key, 'page', pages.length))
    if (recorded.status !== 'pending') {
      args = draft.read(recorded.input ?? '{}')
      continue
    }
    if (!failingPage(draft, page, () => evaluateCondition(draft, hasNext, page))) {
      if (pages.length === 1 && items.length > 0) refuseUnfollowedCursor(draft, hasNext, page)
      return yield* collect(draft, ref, pages)
    }
    if (pages.length >= max)
      throw new ValueError(`there are more than ${max} pages; raise pages.max, or ask for larger pages`)
    const changes = failingPage(draft, page, () => evaluate(draft, next, page))
    if (!isObject(changes)) throw unexpected(draft, 'pages.next', 'a map', changes)
    args = { ...first, ...changes }
  }
}

/** A page that the expressions cannot read counts as failed, so that a retry of the run asks for it again. */
function failingPage<Value>(draft: Draft, page: TaskRef, read: () => Value): Value {
  try {
    return read()
  } catch (error) {
    if (error instanceof ValueError) draft.fail(page, failureOf(error))
    throw error
  }
}

/** Joins the items of all pages. They are not kept in memory earlier, because a run may wait long between two pages. */
function* collect(draft: Draft, ref: TaskRef<PagesAction>, pages: readonly TaskRef[]): Parts {
  const lists: unknown[][] = []
  for (const page of pages) {
    lists.push(itemsOf(draft, ref.action, page))
    draft.weight += draft.ports.takeWork()
    // This page has ended already. Yielding only lets the engine end the iteration here if its update is full.
    yield page.key
  }
  draft.finish(ref, 'succeeded', { result: draft.ports.store(lists.flat()) })
}

function itemsOf(draft: Draft, { items }: PagesAction, page: TaskRef): unknown[] {
  if (items === null) return [draft.output(draft.get(page.key).result ?? 'null')]
  const list = evaluate(draft, items, page)
  if (!Array.isArray(list)) throw unexpected(draft, 'pages.items', 'a list', list)
  return list
}
