import { rpcCodes } from '../../mcp/protocol/json-rpc.ts'
import type { JsonObject } from '../content.ts'
import type { Dialect } from './dialect.ts'
import { Rejection } from './rpc-error.ts'
import type { Completable, Completion } from './types.ts'

/** Checks the string arguments of a prompt or resource template. */
export function checkArguments(owner: Completable, values: Readonly<Record<string, string>>, dialect: Dialect): void {
  for (const { name, required, enum: allowed } of owner.arguments ?? []) {
    const value = Object.hasOwn(values, name) ? values[name] : undefined
    if (value === undefined && required === true)
      throw new Rejection(dialect.codes.missingArgument, `"${owner.name}" requires the argument "${name}"`)
    if (value !== undefined && allowed?.includes(value) === false && !dialect.hasLenientArguments)
      throw new Rejection(
        rpcCodes.invalidParams,
        `argument "${name}" of "${owner.name}" must be one of: ${allowed.join(', ')}`,
      )
  }
}

export async function complete(
  owner: Completable,
  { name, value }: { readonly name: string; readonly value: string },
  session: JsonObject | undefined,
): Promise<JsonObject> {
  const argument = owner.arguments?.find((candidate) => candidate.name === name)
  const found = await (argument?.complete?.(value, session) ??
    (argument?.enum && matching(argument.enum, value)) ??
    owner.complete?.(name, value, session) ??
    [])
  const completion = (Array.isArray(found) ? { values: found } : found) as { values: readonly string[] }
  const { values } = completion
  if (values.length <= valuesMax) return completion
  return { total: values.length, ...completion, values: values.slice(0, valuesMax), hasMore: true }
}

function matching(options: readonly string[], typed: string): Completion {
  const values = options.filter((option) => option.toLowerCase().includes(typed.toLowerCase()))
  return { values, total: values.length }
}

/** The protocol's limit. */
const valuesMax = 100
