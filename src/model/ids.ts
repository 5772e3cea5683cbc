/**
 * Branded identifier types. A brand has no run-time cost, and prevents mistakes such as passing a node id where a
 * server name is expected.
 */
declare const brand: unique symbol
type Brand<Base, Name extends string> = Base & { readonly [brand]: Name }

/** Permanent id of a node: 1-64 characters of `A-Z a-z 0-9 . _ -`, compared bytewise. */
export type NodeId = Brand<string, 'NodeId'>

/** The cluster's UUID, generated once at bootstrap. */
export type ClusterId = Brand<string, 'ClusterId'>

/** The random id of a data directory's Raft log: 16 hex digits. It tells a member from an earlier one with its node id. */
export type DirectoryId = Brand<string, 'DirectoryId'>

/** Name of an MCP server as registered: 1-48 characters of `A-Z a-z 0-9 _ -`. */
export type ServerName = Brand<string, 'ServerName'>

/** One MCP request from client to result; unique in the cluster: `{node}.{generation}.{counter}`. */
export type CallId = Brand<string, 'CallId'>

/** Identifies a legacy-era MCP session: a random lowercase UUID. It grants access, so it is never logged in full. */
export type SessionId = Brand<string, 'SessionId'>

/**
 * The request id and progress token that a client sees on a server-initiated request (sampling, elicitation, roots,
 * ...): `q.{node}.{generation}.{counter}.{random}`. `node` hosts the upstream that awaits the response.
 */
export type ServerRequestId = Brand<string, 'ServerRequestId'>

/** Identifies a proposal in the cluster: `{node}.{generation}.{counter}`. Empty for entries that no proposer awaits. */
export type ProposalId = Brand<string, 'ProposalId'>

const nodeIdPattern = /^[A-Za-z0-9._-]{1,64}$/
const sessionIdPattern = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/
const serverNamePattern = /^[A-Za-z0-9_-]{1,48}$/

/** Reserved by the gateway, for `/mcp/group/...` paths and `quorate__...` tools. */
export const reservedServerNames: readonly string[] = ['quorate', 'group']

export function isNodeId(text: string): text is NodeId {
  return nodeIdPattern.test(text)
}

export function isDirectoryId(value: unknown): value is DirectoryId {
  return typeof value === 'string' && /^[0-9a-f]{16}$/.test(value)
}

export function isSessionId(text: string): text is SessionId {
  return sessionIdPattern.test(text)
}

export function isServerName(text: string): text is ServerName {
  return serverNamePattern.test(text) && !text.includes('__') && !reservedServerNames.includes(text)
}

/** The canonical order of ids: by code unit, which is bytewise because ids are ASCII. */
export function compareIds(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0
}

/** Names that differ only in case must not share a directory on any file system. */
export const folderOf = (server: string): string => server.replaceAll(/[A-Z]/g, (letter) => `+${letter.toLowerCase()}`)

export const serverOfFolder = (folder: string): string =>
  folder.replaceAll(/\+([a-z])/g, (_, letter: string) => letter.toUpperCase())
