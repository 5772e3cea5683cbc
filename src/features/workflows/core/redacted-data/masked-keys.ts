/**
 * Deduplication keys that hold a masked value, or held one when they were stored. There are two problems:
 *
 * - Masking turns `a/7` from one server and `b/7` from another into the same key, `[redacted]/7`. The second item must
 *   not be skipped as a repeat of the first.
 * - An operator may later declare `a` public. The item then has the key `a/7`, and must still be found under the stored
 *   `[redacted]/7`, or it would be handled twice.
 */
import { ValueError } from '../../../../expressions/budget.ts'
import { redacted } from '../../../../model/secrets.ts'
import { stringifyExact } from '../../../../std/json/exact-json.ts'
import type { KnownSecrets } from '../../../../std/log/known-secrets.ts'
import type { Draft, TaskRef } from '../draft.ts'
import { evaluate, itemsReadBy } from '../evaluate.ts'
import { reachOf } from './sources.ts'
import { mayHavePlaceholder, withTexts } from './placeholder.ts'
import { maskedValueError, maskingOf } from './masked-data.ts'
import { keyText } from '../../definition/key.ts'
import { toolsOf, type Once } from '../../definition/step.ts'
import type { OnceKey } from '../../state/memory/tables.ts'
import { traitsOf } from '../../base/step-kinds.ts'

/** A task's key, as its expression gives it now. */
export type ListedKey = { readonly ref: TaskRef; readonly once: Once; readonly value: unknown; readonly id: string }

/**
 * Limits the _spellings_ of a key: its forms with some values masked and others not. Each value doubles their number.
 */
const spellingsMax = 64

const idOf = (draft: Draft, { ref }: ListedKey, value: unknown): string =>
  draft.ports.memory.keyId(ref.step.name, keyText(value))

/** The id under which the key is stored, or will be. */
export function storedIdOf(draft: Draft, listed: ListedKey): string {
  const { memory } = draft.ports
  const { id } = listed
  if (draft.spec.memory === undefined || memory.key(id) !== undefined) return id
  function isSameItem(earlier: string): boolean {
    const key = memory.key(earlier)
    return key !== undefined && maskedIds(draft, listed, key.maskedBy ?? serversBehind(draft, listed)).includes(earlier)
  }
  const isStored = (each: string): boolean => memory.key(each) !== undefined
  return maskedIds(draft, listed).find(isSameItem) ?? unmaskedIds(draft, listed).find(isStored) ?? id
}

/** The run may have read the item while a value was still masked. A later run then has it under one of these ids. */
function unmaskedIds(draft: Draft, listed: ListedKey): string[] {
  const { ref, once, value } = listed
  const { masking, memory } = draft.ports
  const text = keyText(value)
  if (!text.includes(redacted) || !masking?.unmaskedValues().length) return []
  const servers = maskingOf(draft, once.key, value, ref).maskedBy ?? serversBehind(draft, listed)
  const values = masking.unmaskedValues(servers).flatMap((search) => search.values)
  const [start = '', ...rests] = text.split(redacted)
  let spellings = [start]
  for (const rest of rests)
    spellings = spellings
      .flatMap((head) => [redacted, ...values].map((each) => head + each + rest))
      .slice(0, spellingsMax)
  return spellings.slice(1).map((spelling) => memory.keyId(ref.step.name, spelling))
}

/** The ids that the key had while these servers, or any, masked values that their results show now. */
function maskedIds(draft: Draft, listed: ListedKey, servers?: readonly string[]): string[] {
  const unmasked = draft.ports.masking?.unmaskedValues(servers) ?? []
  if (unmasked.length === 0) return []
  const { ref, once, value } = listed
  // The expression may encode the value, or change its case, and has then done the same to the placeholder.
  const variables = Object.fromEntries(itemsReadBy(draft, once.key, ref).map(({ name, item }) => [name, item]))
  const { inputs } = draft.spec
  if (once.key.variables.has('inputs') && typeof inputs === 'string') variables['inputs'] = draft.read(inputs)
  const recomputed = maskedSpellings(draft, variables, unmasked).flatMap((given) => {
    try {
      return [evaluate(draft, once.key, ref, given as typeof variables)].filter(mayHavePlaceholder)
    } catch (error) {
      if (error instanceof ValueError) return []
      throw error
    }
  })
  return [...maskedSpellings(draft, value, unmasked), ...recomputed].map((each) => idOf(draft, listed, each))
}

/** The value with each combination of the `unmasked` ones masked. */
function maskedSpellings(draft: Draft, value: unknown, unmasked: readonly KnownSecrets[]): unknown[] {
  const text = stringifyExact(value)
  const present = unmasked.filter((search) => search.mayBeIn(text))
  const spellings = new Map([[text, value]])
  for (const spelling of spellings.values())
    for (const search of spellings.size < spellingsMax ? present : []) {
      const masked = withTexts(spelling, (part) => search.mask(part))
      spellings.set(stringifyExact(masked), masked)
    }
  draft.weight += (spellings.size * text.length) / 64
  return [...spellings.values()].slice(1)
}

/** For a key from below level 9, which names no server. Undefined if the definition does not tell. */
function serversBehind(draft: Draft, { ref, once }: ListedKey): string[] | undefined {
  const { workflow, spec, ports } = draft
  const { steps, variables } = reachOf(draft, once.key, ref.step.name)
  const actions = [...steps].flatMap((name) => workflow.steps.get(name)?.action ?? [])
  const servers = actions.flatMap(toolsOf).map((tool) => ports.serverOf?.(tool))
  const readsOtherRun =
    actions.some((action) => traitsOf(action).hasChildRun) ||
    variables.has('memory') ||
    (variables.has('inputs') && spec.parent !== undefined)
  return readsOtherRun || servers.length === 0 || servers.includes(undefined) ? undefined : (servers as string[])
}

/** Call it before a task is skipped. Throws ValueError if the stored key may be that of another item. */
export function checkKnownKey(draft: Draft, listed: ListedKey, id: string, key: OnceKey): void {
  const shownAs = listed.id
  const isRespelled = shownAs !== id
  if (isRespelled && maskedIds(draft, listed).includes(id)) checkUnmaskedKey(draft, listed, id, shownAs)
  const { maskedBy: own } = checkListedKey(draft, listed, id)
  if (own === undefined) return
  if (isRespelled && !isOneSource(draft, own)) throw confusionOf(draft, own, own)
  // Either list may name more servers than the value really came from, so it is enough that one contains the other.
  const { maskedBy: stored = own } = key
  if (!isAmong(draft, own, stored) && !isAmong(draft, stored, own)) throw confusionOf(draft, own, stored)
}

/**
 * Throws ValueError if another task of this run has met the same key, and its placeholder may stand for another value.
 * Returns the field for the key's record.
 */
export function checkListedKey(draft: Draft, listed: ListedKey, id: string): Pick<OnceKey, 'maskedBy'> {
  const { ref, once, value } = listed
  const { maskedBy } = maskingOf(draft, once.key, value, ref)
  if (maskedBy === undefined) return {}
  const first = draft.maskedKeys.get(id) ?? { task: ref.key, maskedBy }
  draft.maskedKeys.set(id, first)
  if (first.task !== ref.key && !isOneSource(draft, [...first.maskedBy, ...maskedBy]))
    throw confusionOf(draft, maskedBy, first.maskedBy)
  return { maskedBy }
}

const isOneSource = (draft: Draft, servers: readonly string[]): boolean => isAmong(draft, servers, servers.slice(0, 1))

function isAmong({ ports }: Draft, servers: readonly string[], all: readonly string[]): boolean {
  return servers.every((one) => all.some((other) => one === other || ports.masking?.masksAlike(one, other)))
}

function confusionOf(draft: Draft, own: readonly string[], other: readonly string[]): ValueError {
  return maskedValueError(draft, `the deduplication key equals one from server ${other.join(' or ')}, and`, own)
}

/** A stored key stands for one item. The first unmasked key that matches it is recorded, and a second one fails. */
function checkUnmaskedKey(draft: Draft, listed: ListedKey, id: string, shownAs: string): void {
  const pending = draft.keys.find((change) => change.kind === 'show' && change.id === id)
  const first = draft.ports.memory.key(id)?.shownAs ?? (pending?.kind === 'show' ? pending.shownAs : undefined)
  if (first === undefined) {
    draft.changeKey({ kind: 'show', id, shownAs: hashIn(shownAs) })
  } else if (![shownAs, ...maskedIds(draft, listed)].some((each) => hashIn(each) === first))
    throw new ValueError(
      `the deduplication key and another item's both match a key that was stored with ${redacted} in it, so only one of the two was handled; check which, and leave that one out with "when"; then forget the stored key with "quorate workflow memory ${draft.spec.workflow} --forget --key KEY", with ${redacted} in KEY`,
    )
}

const hashIn = (id: string): string => id.slice(id.lastIndexOf('/') + 1)
