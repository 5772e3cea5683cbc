/** Reads the inputs of a run from `--inputs` and `--input`. */
import type { ApiClient } from '../../../api/client/client.ts'
import { workflowShow } from '../../../features/workflows/api/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'
import { isJson } from '../../../std/json/json-syntax.ts'
import { argumentText } from '../../command.ts'
import type { Terminal } from '../../printers/terminal.ts'
import { parseExact } from '../../../std/json/exact-json.ts'

export type InputOptions = { readonly inputs?: string; readonly input?: readonly string[] }
export type GivenInputs = { readonly base: unknown; readonly pairs: readonly (readonly [name: string, text: string])[] }

export async function readInputs(
  terminal: Terminal,
  { inputs = '{}', input = [] }: InputOptions,
): Promise<GivenInputs> {
  const base = await jsonArgument(terminal, '--inputs', inputs)
  if (input.length > 0 && !isObject(base))
    throw new OperatingError('bad-request', '--inputs must be a JSON object when combined with --input')
  const pairs = input.map((pair) => {
    const [, name, text = ''] = /^([^=]+)=(.*)$/s.exec(pair) ?? []
    if (name !== undefined) return [name, text] as const
    throw new OperatingError(
      'bad-request',
      `--input expects NAME=VALUE, got ${JSON.stringify(pair)}; pass JSON with --inputs`,
    )
  })
  return { base, pairs }
}

/** Text such as `1.10` is also JSON, so the workflow's schema decides which it is. */
export async function typedInputs({ base, pairs }: GivenInputs, inputSchema: () => Promise<unknown>): Promise<unknown> {
  if (!isObject(base)) return base
  const schema = pairs.some(([, text]) => isJson(text)) ? await inputSchema() : undefined
  const schemas = isObject(schema) && isObject(schema.properties) ? schema.properties : {}
  return { ...base, ...Object.fromEntries(pairs.map(([name, text]) => [name, valueOf(text, schemas[name])])) }
}

function valueOf(text: string, schema: unknown): unknown {
  const value: unknown = isJson(text) ? parseExact(text) : text
  const types: unknown[] = isObject(schema) ? [schema.type].flat() : []
  // So many digits are usually an identifier.
  const isLongInteger = /^-?\d+$/.test(text) && !Number.isSafeInteger(value)
  if (isLongInteger && !types.includes('integer') && !types.includes('number')) return text
  return isObject(schema) && schema.type === 'string' && typeof value !== 'string' ? text : value
}

export async function storedInputSchema(client: ApiClient, name: string): Promise<unknown> {
  try {
    return (await client.call(workflowShow, { name })).definition['inputs']
  } catch (error) {
    // A caller may be allowed to run a workflow but not to read it.
    if (error instanceof OperatingError && error.code === 'denied') return undefined
    throw error
  }
}

export async function jsonArgument(terminal: Terminal, option: string, argument: string): Promise<unknown> {
  const text = await argumentText(terminal, argument)
  if (isJson(text)) return parseExact(text)
  throw new OperatingError('bad-request', `${option} must be JSON, for example: ${option} '{"name":"value"}'`)
}
