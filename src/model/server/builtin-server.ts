import type { ServerName } from '../ids.ts'

/** The server that holds the built-in tools. The name is reserved, so replicated state and peer frames refuse it. */
export const builtinServerName = 'quorate' as ServerName

/** The server whose tools are the exposed workflows. */
export const workflowServerName = 'workflows' as ServerName

/** A user's own server may have that name too. */
export function isWorkflowServer(
  server: ServerName,
  policy: { readonly transport: string } | null | undefined,
): boolean {
  return server === workflowServerName && policy?.transport === 'in-process'
}

/** The built-in tool that starts a one-off run. */
export const oneOffTool = 'execute_workflow'
