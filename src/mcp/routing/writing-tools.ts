import type { ConfiguredServer, ToolPolicy } from '../../model/server/configured-server.ts'
import type { Offer } from '../../model/server/offer.ts'
import type { Replica } from '../../model/server/replica.ts'
import { jsonScalarAt } from '../../std/json/json-text.ts'
import { listingContents } from './listing-contents.ts'

/**
 * The tools of any replica that neither the server (`readOnlyHint`) nor the operator (`readOnly`) marks as read-only.
 */
export function writingTools(
  replicas: Iterable<Pick<Replica, 'offer'>>,
  policyOf: (tool: string) => ToolPolicy | undefined,
): string[] {
  const names = new Set([...replicas].flatMap(({ offer }) => (offer === null ? [] : withoutReadOnlyHint(offer))))
  return [...names].filter((name) => policyOf(name)?.readOnly !== true)
}

const cache = new WeakMap<Offer, readonly string[]>()

function withoutReadOnlyHint(offer: Offer): readonly string[] {
  let names = cache.get(offer)
  if (names === undefined) {
    const { tools } = listingContents(offer).lists
    names = tools.filter(({ text }) => jsonScalarAt(text, 'annotations', 'readOnlyHint') !== true).map(({ own }) => own)
    cache.set(offer, names)
  }
  return names
}

/** The same for a server's definition, whose tools are a plain object. */
export function writingToolsOf(
  { tools }: Pick<ConfiguredServer, 'tools'>,
  replicas: Iterable<Pick<Replica, 'offer'>>,
): string[] {
  return writingTools(replicas, (tool) => (Object.hasOwn(tools, tool) ? tools[tool] : undefined))
}
