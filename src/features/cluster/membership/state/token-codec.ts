import type { SequenceValue } from '../../../../std/hash.ts'
import { isNodeId } from '../../../../model/ids.ts'
import type { NodeId } from '../../../../model/ids.ts'
import {
  isJoinTokenId,
  joinTokenLifetimeMaxMs,
  joinTokenLifetimeMinMs,
  joinTokenNoteMax,
  joinTokenUsesMax,
} from '../../../../model/cluster/join-token-limits.ts'
import type { CommandSpecs } from '../../../../state/machine/command-codec.ts'
import { isNode, isText, isWhole } from '../../../../state/machine/fields.ts'
import type { RecordCodec } from '../../../../state/machine/records.ts'

/** Join token commands and records, and their stored form. */
export type TokenCommand =
  /** Adds an unused join token. Refused if the id exists or a limit is exceeded. */
  | { readonly kind: 'token-set'; readonly token: JoinToken }
  /** Records a use. A repeat by the same node succeeds and is not counted. A refusal's reason is a `TokenRefusal`. */
  | { readonly kind: 'token-use'; readonly id: string; readonly node: NodeId }
  | { readonly kind: 'token-revoke'; readonly id: string }

/** The replicated record of a short-lived join token. It does not contain the secret that the holder proves. */
export type JoinToken = {
  /** 16 hexadecimal digits. */
  readonly id: string
  readonly createdAt: number
  /** In log time, ms. From this time on the token admits no node. */
  readonly expiresAt: number
  readonly usesMax: number
  /** Distinct nodes, in the order in which they joined. */
  readonly usedBy: readonly NodeId[]
  readonly isRevoked: boolean
  /** A free-text note by the token's creator. */
  readonly note: string
}

export const tokenCommands: CommandSpecs<TokenCommand> = {
  'token-set': {
    tag: 9,
    title: 'create join token',
    fields: ({ token }) => tokenFields(token),
    parse: (fields) => {
      const token = tokenOf(fields)
      return token?.usedBy.length === 0 && !token.isRevoked ? { kind: 'token-set', token } : undefined
    },
  },
  'token-use': {
    tag: 10,
    title: 'use join token',
    fields: ({ id, node }) => [id, node],
    parse: tokenUseOf,
  },
  'token-revoke': {
    tag: 11,
    title: 'revoke join token',
    fields: ({ id }) => [id],
    parse: tokenRevokeOf,
  },
}

export const tokenRecords: RecordCodec<JoinToken> = {
  section: 7,
  seed: 5,
  key: ({ id }) => id,
  fields: tokenFields,
  parse: tokenOf,
}

function tokenUseOf(fields: readonly unknown[]): TokenCommand | undefined {
  const [id, node] = fields
  if (fields.length !== 2 || !isText(id) || !isJoinTokenId(id) || !isNode(node)) return undefined
  return { kind: 'token-use', id, node }
}

function tokenRevokeOf(fields: readonly unknown[]): TokenCommand | undefined {
  const [id] = fields
  if (fields.length !== 1 || !isText(id) || !isJoinTokenId(id)) return undefined
  return { kind: 'token-revoke', id }
}

function tokenFields(token: JoinToken): SequenceValue[] {
  const { id, createdAt, expiresAt, usesMax, usedBy, isRevoked, note } = token
  return [id, createdAt, expiresAt, usesMax, [...usedBy], isRevoked ? 1 : 0, note]
}

function tokenOf(fields: readonly unknown[]): JoinToken | undefined {
  const [id, createdAt, expiresAt, usesMax, usedByList, revoked, note] = fields
  if (fields.length !== 7 || !isText(id) || !isJoinTokenId(id) || !isText(note, joinTokenNoteMax)) return undefined
  if (!isWhole(createdAt) || !isWhole(expiresAt) || (revoked !== 0 && revoked !== 1)) return undefined
  const lifetimeMs = expiresAt - createdAt
  if (lifetimeMs < joinTokenLifetimeMinMs || lifetimeMs > joinTokenLifetimeMaxMs) return undefined
  if (!isWhole(usesMax) || usesMax < 1 || usesMax > joinTokenUsesMax) return undefined
  const usedBy = nodesOf(usedByList, usesMax)
  return usedBy && { id, createdAt, expiresAt, usesMax, usedBy, isRevoked: revoked === 1, note }
}

/** Duplicates are invalid. */
function nodesOf(value: unknown, countMax: number): NodeId[] | undefined {
  if (!Array.isArray(value) || value.length > countMax) return undefined
  const nodes = new Set<NodeId>()
  for (const node of value as unknown[]) {
    if (!isText(node) || !isNodeId(node)) return undefined
    nodes.add(node)
  }
  return nodes.size === value.length ? [...nodes] : undefined
}
