/** Compares an entry with the operations of its document. */
import { howToChoose, listTools } from '../../../mcp/upstream/api/listing.ts'
import { operationTools } from '../../../mcp/upstream/api/operation-tools.ts'
import { RequestRules } from '../../../mcp/upstream/api/request-rules.ts'
import { ListingFilter } from '../../../mcp/upstream/listings/listing-filter.ts'
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { OperationTable } from '../../../model/http-api.ts'
import { shortList } from '../../../std/short-list.ts'

/** Throws `bad-request` if the allowed tools do not fit a listing. Returns warnings. */
export function review(server: ConfiguredServer, table: OperationTable): string[] {
  const tools = operationTools({ table, sign: () => '' }, new RequestRules(server))
  const warnings = skippedOperations(server, table)
  if (listTools(tools, server).length === 0)
    warnings.push(`allow and deny leave no operation; ${howToChoose([...tools.keys()])}`)
  const { link } = server
  if (table.basePath !== '' && link.kind === 'http' && new URL(link.url).pathname === '/')
    warnings.push(`its document puts all operations under ${table.basePath}, but url has no path; add that to url`)
  return warnings
}

/** One warning for each reason. An operation that the filters hide is not missed. */
export function skippedOperations(filters: Pick<ConfiguredServer, 'allow' | 'deny'>, table: OperationTable): string[] {
  const filter = new ListingFilter(filters)
  const missed = table.skipped.filter(({ name, method }) => method === '' || filter.allows('tools', name))
  const reasons = [...new Set(missed.map(({ reason }) => reason))]
  const namesFor = (some: readonly string[]): string => {
    const wanted = new Set(some)
    const names = missed.filter(({ reason }) => wanted.has(reason)).map(({ name }) => name.slice(0, 128))
    return shortList(names, namesShownMax)
  }
  const others = reasons.splice(reasonsShownMax)
  return [
    ...reasons.map((reason) => `has no tool for ${namesFor([reason])}, because ${reason}`),
    ...(others.length === 0 ? [] : [`has no tool for ${namesFor(others)}, for other reasons`]),
  ]
}

const namesShownMax = 100
const reasonsShownMax = 20
