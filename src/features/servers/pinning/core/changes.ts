/**
 * For a server with `pinning`, lists the tools that were added, changed or removed since their definitions were
 * approved.
 *
 * A `ToolPin` is one definition of a tool, with its digest.
 */
import { exceedsDepth } from '../../../../mcp/protocol/json-depth.ts'
import { isObject } from '../../../../std/is-object.ts'
import type { ToolPin } from '../state.ts'

export type Change = {
  readonly kind: 'added' | 'changed' | 'removed'
  readonly tool: ToolPin
  readonly before: ToolPin | undefined
}
type Difference = { readonly path: string; readonly before: string | null; readonly after: string | null }

/** `isComplete` says that every replica was asked, so a missing tool was really removed. */
export function changesOf(approved: readonly ToolPin[], observed: readonly ToolPin[], isComplete: boolean): Change[] {
  const digests = new Set(approved.map(({ digest }) => digest))
  const byName = new Map(approved.map((pin) => [pin.name, pin]))
  const listed = new Set(observed.map(({ name }) => name))
  const changes = new Map<string, Change>()
  for (const tool of observed) {
    const before = byName.get(tool.name)
    if (!digests.has(tool.digest)) changes.set(tool.digest, { kind: before ? 'changed' : 'added', tool, before })
  }
  for (const tool of approved)
    if (isComplete && !listed.has(tool.name)) changes.set(tool.digest, { kind: 'removed', tool, before: tool })
  return [...changes.values()].sort((a, b) => (a.tool.name < b.tool.name ? -1 : 1))
}

/** An earlier definition stays approved only if a replica still lists it, as during a rollout. */
export function supersededBy(
  changes: readonly Change[],
  approved: readonly ToolPin[],
  observed: readonly ToolPin[],
): string[] {
  const names = new Set(changes.map(({ tool }) => tool.name))
  const inUse = new Set(observed.map(({ digest }) => digest))
  return approved.filter(({ name, digest }) => names.has(name) && !inUse.has(digest)).map(({ digest }) => digest)
}

export function differencesOf({ kind, tool, before }: Change): Difference[] {
  return kind === 'removed' ? [] : compare('', valueOf(before), valueOf(tool))
}

function valueOf(pin: ToolPin | undefined): unknown {
  const value: unknown = JSON.parse(pin?.text ?? '{}')
  return exceedsDepth(value) ? pin?.text : value
}

function compare(path: string, a: unknown, b: unknown): Difference[] {
  if (isObject(a) && isObject(b)) {
    const before = new Map(Object.entries(a))
    const after = new Map(Object.entries(b))
    return [...new Set([...before.keys(), ...after.keys()])].flatMap((key) =>
      compare(path === '' ? key : `${path}.${key}`, before.get(key), after.get(key)),
    )
  }
  const [before = null, after = null] = [a, b].map((value) => (value === undefined ? null : JSON.stringify(value)))
  return before === after ? [] : [{ path, before, after }]
}
