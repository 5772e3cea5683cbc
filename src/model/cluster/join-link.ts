import { parseAddress } from '../addresses.ts'
import { isNodeId, type NodeId } from '../ids.ts'

/**
 * All that a machine needs to join a cluster: `quorate://HOST:PORT,HOST:PORT/TOKEN`, followed by `/ID` if it takes the
 * place of a dead member. It is as secret as its token.
 */
export type JoinLink = {
  /** The peer listeners of some members. */
  readonly addresses: readonly string[]
  readonly token: string
  readonly replaces: NodeId | null
}

const scheme = 'quorate://'
/** Enough to find a member that runs, and short enough to paste. */
const addressesMax = 5

export function formatJoinLink({ addresses, token, replaces }: JoinLink): string {
  return `${scheme}${addresses.slice(0, addressesMax).join()}/${token}${replaces === null ? '' : `/${replaces}`}`
}

/** Null if the text is no link. The token is not examined. */
export function parseJoinLink(text: string): JoinLink | null {
  if (!text.startsWith(scheme)) return null
  const [list = '', token = '', replaces = null, ...more] = text.slice(scheme.length).split('/')
  const addresses = list.split(',')
  if (more.length > 0 || addresses.some((address) => (parseAddress(address)?.port ?? 0) === 0)) return null
  return replaces === null || isNodeId(replaces) ? { addresses, token, replaces } : null
}
