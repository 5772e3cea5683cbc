/**
 * Swagger 2 implies commas for a form's list, but release 0.8.0 repeated its name. An API may rely on either, so a
 * server keeps what it has been sending when its document is read again. A stated `collectionFormat` always applies.
 */
import type { ApiOperation, OperationTable } from '../../../model/server/http-api.ts'
import { membersOf } from './openapi/references.ts'

export function impliesCommas({ operations }: OperationTable): boolean {
  return operations.some(({ body }) => Object.values(body?.styles ?? {}).some(({ isImplied }) => isImplied))
}

export function withRepeatedListsOf(earlier: OperationTable, table: OperationTable): OperationTable {
  const keyOf = ({ method, path }: ApiOperation): string => `${method} ${path}`
  const earlierBodies = new Map(earlier.operations.map((operation) => [keyOf(operation), operation.body]))
  const operations = table.operations.map((operation) => {
    const { body } = operation
    const before = earlierBodies.get(keyOf(operation))
    if (body === null || before?.kind !== 'form') return operation
    const fields = membersOf(membersOf(before.schema)['properties'])
    const wasRepeated = (field: string): boolean =>
      membersOf(fields[field])['items'] !== undefined && !Object.hasOwn(before.styles, field)
    const styles = Object.entries(body.styles).filter(([field, { isImplied }]) => !(isImplied && wasRepeated(field)))
    return { ...operation, body: { ...body, styles: Object.fromEntries(styles) } }
  })
  return { ...table, operations }
}
