import { leavesStateOpen } from '../src/model/server/server-defaults.ts'

/**
 * Most tests want the server that they describe, as in a node's file, and not the defaults of a new one. So a posted
 * command gets `isolation: auto`, which has the node take the entry as written. To get the defaults, give `state`.
 */
export function asWritten<Body>(route: string, body: Body): Body {
  const isOpen = route === 'POST /servers' && body?.['state'] === undefined && leavesStateOpen(Object(body))
  return isOpen ? { ...body, isolation: 'auto' } : body
}
