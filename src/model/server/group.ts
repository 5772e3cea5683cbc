/** A curated group: the tools that `/mcp/group/{name}` serves, and how it presents them. Plain JSON, and replicated. */
export type GroupDefinition = {
  readonly instructions: string | null
  /** Patterns for tools and prompts. `server__*` also brings the server's resources. */
  readonly include: readonly string[]
  readonly exclude: readonly string[]
  /** By the name that clients see. */
  readonly tools: Readonly<Record<string, GroupTool>>
  readonly discovery: 'list' | 'search'
}

export type GroupTool = {
  /** The real tool, as `server__name`. */
  readonly tool: string
  readonly title: string | null
  readonly description: string | null
  readonly arguments: FixedArguments
  /** For arguments that the caller omits. */
  readonly defaults?: FixedArguments | undefined
}

/** JSON values, whose strings may contain `${{ }}` expressions. */
export type FixedArguments = Readonly<Record<string, unknown>>

export const groupNamePattern = /^[A-Za-z0-9_-]{1,48}$/

/** The only tools that a group with `discovery: search` lists. */
export const searchToolName = 'search_tools'
export const callToolName = 'call_tool'

/** Of a definition as JSON. */
export const groupBytesMax = 256 * 1024
/** In one configuration file, and registered through the API. */
export const definedGroupsMax = 256

/**
 * The paths to use, if roles that are restricted to groups give nothing at the endpoint of `group`, or at one without a
 * group.
 */
export function endpointsInstead(
  {
    groups,
    tools,
    resources,
    prompts,
  }: Readonly<Record<'groups' | 'tools' | 'resources' | 'prompts', readonly string[]>>,
  group: string | null | undefined,
): string[] {
  const isServed = tools.length + resources.length + prompts.length > 0 || groups.includes(group ?? '')
  return isServed ? [] : groups.map((each) => `/mcp/group/${each}`)
}
