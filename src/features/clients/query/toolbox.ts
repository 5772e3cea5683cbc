/** Decides which tools a model is offered, and checks the arguments that it produces. */
import { runInNewContext } from 'node:vm'
import { CfWorkerJsonSchemaValidator } from '@modelcontextprotocol/server/validators/cf-worker'
import type { Config } from '../../../config/schema.ts'
import { parseObject } from '../../../mcp/protocol/json-rpc.ts'
import type { ListingEntry } from '../../../mcp/routing/listing.ts'
import type { PolicyLookup } from '../../../model/server-policy.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { isObject } from '../../../std/is-object.ts'
import { jsonScalarAt } from '../../../std/json-text.ts'
import { truncate } from './core/prompt.ts'
import type { ModelTool } from './model.ts'
import { wildcardMatcher } from '../../../std/wildcard.ts'

export type OfferedTool = { readonly publicName: string; readonly isReadOnly: boolean; readonly definition: ModelTool }

/** `entries` is in order of relevance. Definitions may take a third of the context. */
export function selectTools(
  entries: readonly ListingEntry[],
  { allowTools, denyTools, trustAnnotations, toolsMax, contextCharsMax }: Config['query'],
  policyOf: PolicyLookup,
): { readonly tools: readonly OfferedTool[]; readonly omitted: number } {
  const [isAllowed, isDenied] = [matcherOf(allowTools), matcherOf(denyTools)]
  const isReadOnly = ({ server, own, text }: ListingEntry): boolean =>
    policyOf(server)?.tools[own]?.readOnly === true ||
    (trustAnnotations && jsonScalarAt(text, 'annotations', 'readOnlyHint') === true)
  const eligible = entries.filter((entry) => !isDenied(entry.name) && (isAllowed(entry.name) || isReadOnly(entry)))
  const tools: OfferedTool[] = []
  let charsLeft = contextCharsMax / 3
  for (const entry of eligible) {
    if (tools.length === toolsMax) break
    const definition = definitionOf(entry)
    const chars = JSON.stringify(definition).length
    if (chars > charsLeft) continue
    charsLeft -= chars
    tools.push({ publicName: entry.name, isReadOnly: isReadOnly(entry), definition })
  }
  return { tools, omitted: eligible.length - tools.length }
}

/** Returns why the arguments are invalid, or null. If the schema itself is broken, the server decides. */
export function argumentProblem({ inputSchema }: ModelTool, value: unknown): string | null {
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

function matcherOf(patterns: readonly string[]): (name: string) => boolean {
  const matchers = patterns.map(wildcardMatcher)
  return (name) => matchers.some((matches) => matches(name))
}

function definitionOf({ name, text }: ListingEntry): ModelTool {
  const { description, inputSchema } = parseObject(text) ?? {}
  // Model APIs accept fewer characters in a name than MCP does.
  const safe = name.replaceAll(/[^\w-]/g, '_')
  return {
    name: safe === name ? name : `${safe.slice(0, 55)}_${sha256Hex(name).slice(0, 8)}`,
    description: typeof description === 'string' ? truncate(description, 4000) : '',
    inputSchema: isObject(inputSchema) ? inputSchema : { type: 'object' },
  }
}
