import { randomBytes } from 'node:crypto'
import { isNodeId, type NodeId, type ServerRequestId } from '../../model/ids.ts'

/**
 * Generates ids for server-initiated requests. An id names this node, so any node can route the response here. It is
 * unguessable, so only a client that received the request can respond.
 */
export function makeServerRequestIds(node: NodeId, generation: number): () => ServerRequestId {
  let counter = 0
  return () => {
    counter += 1
    return `q.${node}.${generation}.${counter}.${randomBytes(randomBytesLength).toString('base64url')}` as ServerRequestId
  }
}

/** Returns undefined if the text is not such an id. */
export function nodeOfServerRequest(id: string): NodeId | undefined {
  const node = idPattern.exec(id)?.[1]
  return node !== undefined && isNodeId(node) ? node : undefined
}

const randomBytesLength = 12
/** A node id may contain dots, but the fields after it do not. */
const idPattern = /^q\.([^\s]{1,64})\.\d{1,16}\.\d{1,16}\.[\w-]{16}$/
