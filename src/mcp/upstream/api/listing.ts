/** Lists the tools of an API that its filters allow. A list that does not fit is refused, never cut short. */
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { shortList } from '../../../std/text/short-list.ts'
import { defaultLimits } from '../limits.ts'
import { ListingFilter } from '../listings/listing-filter.ts'
import type { ApiTools } from './tool.ts'

/** Leaves space for the result of `initialize`, which counts towards the same limit. */
const listBytesMax = defaultLimits.offerBytesMax - 10_000

/** The definitions as JSON text. Throws `bad-request`. */
export function listTools(tools: ApiTools, filters: Pick<ConfiguredServer, 'allow' | 'deny'>): string[] {
  const filter = new ListingFilter(filters)
  const allowed = [...tools].filter(([name]) => filter.allows('tools', name))
  const { offerItemsMax } = defaultLimits
  let bytes = 0
  return allowed.map(([, tool], index) => {
    const definition = tool.definition()
    bytes += Buffer.byteLength(definition) + 1
    if (bytes <= listBytesMax && index < offerItemsMax) return definition
    throw new OperatingError(
      'bad-request',
      `only ${index} of the ${allowed.length} allowed tools fit the limit of ${listBytesMax} bytes and ${offerItemsMax} tools; ${howToChoose(allowed.map(([name]) => name))}`,
    )
  })
}

/** Groups the names by their first word. */
export function howToChoose(names: readonly string[]): string {
  const counts = new Map<string, number>()
  for (const name of names) {
    const pattern = `${/^.[a-z]*[_-]?/.exec(name)?.[0]}*`
    counts.set(pattern, (counts.get(pattern) ?? 0) + 1)
  }
  const groups = [...counts].toSorted(([, a], [, b]) => b - a).map(([pattern, count]) => `${pattern} (${count})`)
  return `choose with names or patterns in allow, as in --set 'allow=[${names[0]}]'. The names match ${shortList(groups, 40)}`
}
