import { assert } from '../../std/assert.ts'

/** Indexes items by name, yielding between batches so that the caller can run it in time slices. */
export function* byName<Item, Name extends string>(
  items: readonly Item[],
  nameOf: (item: Item) => Name,
): Generator<void, Map<Name, Item>, void> {
  const named = new Map<Name, Item>()
  for (const item of items) {
    assert(!named.has(nameOf(item)), 'a name stands in an image once')
    named.set(nameOf(item), item)
    if (named.size % itemsPerStep === 0) yield
  }
  return named
}

const itemsPerStep = 1024
