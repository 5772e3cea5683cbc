/**
 * A workflow with `expose.waitMs` has a second tool, which fetches the result of a run. Roles, groups and policies
 * treat it as a part of the first. They know it by a mark in its listing, because a real workflow may have such a name
 * too.
 */
import { jsonScalarAt, type JsonText } from '../../std/json/json-text.ts'
import { workflowServerName } from './builtin-server.ts'

const suffix = '_result'

/** The member of the tool's `_meta` that names its workflow. */
export const resultToolMark = 'quorate/resultOf'

export const resultToolOf = (workflow: string): string => workflow + suffix

/** The workflow whose result tool would have this name. */
export function workflowOfResultName(tool: string): string | undefined {
  return tool.endsWith(suffix) ? tool.slice(0, -suffix.length) : undefined
}

/** If the listed tool is a result tool, the own name of the tool that starts its runs. */
export function startingToolOf(
  server: string,
  listed: { readonly own: string; readonly text: JsonText } | undefined,
): string | undefined {
  if (server !== workflowServerName || listed === undefined) return undefined
  const workflow = workflowOfResultName(listed.own)
  return workflow !== undefined && jsonScalarAt(listed.text, '_meta', resultToolMark) === workflow
    ? workflow
    : undefined
}
