/** Decides which tools a model is offered, and checks the arguments that it produces. */
import { runInNewContext } from 'node:vm'
import { CfWorkerJsonSchemaValidator } from '@modelcontextprotocol/server/validators/cf-worker'
import type { Config } from '../../../config/schema.ts'
import { isAppOnly } from '../../../mcp/protocol/apps.ts'
import { parseObject } from '../../../mcp/protocol/json-rpc.ts'
import type { ListingEntry } from '../../../mcp/routing/listing.ts'
import type { PolicyLookup } from '../../../model/server/server-policy.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { isObject } from '../../../std/is-object.ts'
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import { withAliases, type Aliases } from './core/argument-names.ts'
import { truncate } from './core/prompt.ts'
import type { ModelTool } from './model.ts'
import { wildcardMatcher } from '../../../std/text/wildcard.ts'

export type OfferedTool = {
  readonly publicName: string
  readonly isReadOnly: boolean
  /** The server's own schema, which decides whether arguments are valid. */
  readonly inputSchema: ModelTool['inputSchema']
  readonly definition: ModelTool
  readonly aliases?: Aliases | undefined
}

export type ToolSelection = {
  readonly tools: readonly OfferedTool[]
  /** The number of tools that did not fit the limits. */
  readonly omitted: number
  /** The tools that may write, and that the operator has neither allowed nor denied. */
  readonly withheld: readonly string[]
}

/** `entries` is in order of relevance. Definitions may take a third of the context. */
export function selectTools(
  entries: readonly ListingEntry[],
  { allowTools, denyTools, trustAnnotations, toolsMax, contextCharsMax, descriptionCharsMax }: Config['query'],
  policyOf: PolicyLookup,
  adaptSchema?: (schema: ModelTool['inputSchema']) => ModelTool['inputSchema'],
): ToolSelection {
  const isAllowed = matcherOf(allowTools)
  const isDenied = matcherOf(denyTools)
  const isReadOnly = ({ server, own, text }: ListingEntry): boolean =>
    policyOf(server)?.tools[own]?.readOnly === true ||
    (trustAnnotations && jsonScalarAt(text, 'annotations', 'readOnlyHint') === true)
  const isEligible = (entry: ListingEntry): boolean => isAllowed(entry.name) || isReadOnly(entry)
  const candidates = entries.filter((entry) => !isDenied(entry.name) && !isAppOnly(entry.text))
  const eligible = candidates.filter(isEligible)
  const tools: OfferedTool[] = []
  let charsLeft = contextCharsMax / 3
  for (const entry of eligible) {
    if (tools.length === toolsMax) break
    const { inputSchema, ...rest } = definitionOf(entry, descriptionCharsMax)
    const adapted = adaptSchema && withAliases(adaptSchema(inputSchema))
    const definition = { ...rest, inputSchema: adapted?.schema ?? inputSchema }
    const chars = JSON.stringify(definition).length
    if (chars > charsLeft) continue
    charsLeft -= chars
    tools.push({
      publicName: entry.name,
      isReadOnly: isReadOnly(entry),
      inputSchema,
      definition,
      aliases: adapted?.aliases,
    })
  }
  const withheld = candidates.filter((entry) => !isEligible(entry)).map(({ name }) => name)
  return { tools, omitted: eligible.length - tools.length, withheld }
}

export function selectionWarnings({ omitted, withheld }: ToolSelection): string[] {
  const more = withheld.length > namesShownMax ? ` and ${withheld.length - namesShownMax} more` : ''
  const names = `${withheld.slice(0, namesShownMax).join(', ')}${more}`
  return [
    ...(omitted > 0 ? [`${omitted} tools were not offered; see query.toolsMax and query.contextCharsMax`] : []),
    ...(withheld.length > 0
      ? [
          `tools that are not marked read-only were not offered to the model: ${names}; list them in query.allowTools or query.denyTools`,
        ]
      : []),
  ]
}

/** Returns why the arguments are invalid, or null. If the schema itself is broken, the server decides. */
export function argumentProblem({ inputSchema }: Pick<OfferedTool, 'inputSchema'>, value: unknown): string | null {
  const check = (): string | null =>
    new CfWorkerJsonSchemaValidator().getValidator(structuredClone(inputSchema))(value).errorMessage ?? null
  try {
    // The context runs no foreign code. Its timeout interrupts a pattern or reference that takes exponential time.
    return runInNewContext('check()', { check }, { timeout: validationMs }) as string | null
  } catch (error) {
    return isObject(error) && error['code'] === 'ERR_SCRIPT_EXECUTION_TIMEOUT' ? 'validation took too long' : null
  }
}

const validationMs = 500
const namesShownMax = 10

function matcherOf(patterns: readonly string[]): (name: string) => boolean {
  const matchers = patterns.map(wildcardMatcher)
  return (name) => matchers.some((matches) => matches(name))
}

function definitionOf({ name, text }: ListingEntry, descriptionCharsMax: number): ModelTool {
  const { description, inputSchema } = parseObject(text) ?? {}
  // Model APIs accept fewer and shorter names than MCP does.
  const safe = name.replaceAll(/[^\w-]/g, '_').replace(/^(?=[\d-])/, '_')
  return {
    name: safe === name && name.length <= 64 ? name : `${safe.slice(0, 55)}_${sha256Hex(name).slice(0, 8)}`,
    description: typeof description === 'string' ? truncate(description, descriptionCharsMax) : '',
    inputSchema: isObject(inputSchema) ? inputSchema : { type: 'object' },
  }
}
