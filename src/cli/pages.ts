/** Paging through the listings of the API. */
type Paged<List extends string> = Readonly<Record<List, readonly unknown[]>> & { readonly next?: string | undefined }

const pageItemsMax = 1000

/**
 * Reads a listing to its end, or until `list` has `limit` items, and returns it as one page. Lists are joined without
 * repeating a string, such as an unreachable node. `names` are merged. Other fields, and `next`, are those of the last
 * page.
 */
export async function allPages<List extends string, Page extends Paged<List>>(
  list: List,
  read: (page: { readonly limit: number; readonly after?: string }) => Promise<Page>,
  limit = Infinity,
): Promise<Page> {
  let all = await read({ limit: Math.min(pageItemsMax, limit) })
  while (all.next !== undefined && all[list].length < limit) {
    const page = await read({ limit: Math.min(pageItemsMax, limit - all[list].length), after: all.next })
    const joined: Record<string, unknown> = { ...page }
    for (const [field, earlier] of Object.entries<unknown>(all)) {
      if (Array.isArray(earlier)) joined[field] = [...new Set(earlier.concat(joined[field] ?? []))]
      else if (field === 'names') joined[field] = Object.assign({}, earlier, joined[field])
    }
    all = joined as Page
  }
  return all
}
