import { compareIds } from '../../../../model/ids.ts'
import type { NodeId } from '../../../../model/ids.ts'
import {
  joinTokenKnownForMs,
  joinTokenLifetimeMaxMs,
  joinTokensKnownMax,
  joinTokensMax,
} from '../../../../model/cluster/join-token-limits.ts'
import { clockSkewMaxMs } from '../../../../model/cluster/join.ts'
import type { Revision } from '../../../../model/cluster/revision.ts'
import type { Position } from '../../../../state/machine/module-store.ts'
import type { RecordObserver } from '../../../../state/machine/records.ts'
import { refused } from '../../../../state/machine/result.ts'
import type { CommandResult } from '../../../../state/machine/result.ts'
import type { JoinToken, TokenCommand } from './token-codec.ts'

/**
 * The cluster's join tokens. Their secret part is not stored; it is derived from the cluster secret.
 *
 * Tokens expire and are deleted by log time alone, so every node admits or refuses a join at the same entry. At most
 * `joinTokensMax` are unexpired, and at most `joinTokensKnownMax` are stored.
 */
export class JoinTokens {
  #tokens = new Map<string, JoinToken>()
  #sorted: readonly JoinToken[] | null = null
  /** No token is due for deletion before this log time. */
  #forgetFrom = Infinity
  readonly #changing: RecordObserver<JoinToken>

  constructor(changing: RecordObserver<JoinToken>) {
    this.#changing = changing
  }

  find(id: string): JoinToken | undefined {
    return this.#tokens.get(id)
  }

  /** In insertion order. */
  all(): JoinToken[] {
    return [...this.#tokens.values()]
  }

  /** Sorted by creation and then id. */
  sorted(): readonly JoinToken[] {
    this.#sorted ??= this.all().sort((a, b) => a.createdAt - b.createdAt || compareIds(a.id, b.id))
    return this.#sorted
  }

  /** Advances log time. */
  advance(time: number): void {
    if (time < this.#forgetFrom) return
    for (const token of this.all()) if (forgottenAt(token) <= time) this.#replace(token, undefined)
  }

  apply(command: TokenCommand, position: Position): CommandResult {
    switch (command.kind) {
      case 'token-set':
        return this.#set(command.token, position)
      case 'token-use':
        return this.#use(command.id, command.node, position)
      case 'token-revoke':
        return this.#revoke(command.id, position.index)
    }
  }

  #set(token: JoinToken, { index, time }: Position): CommandResult {
    if (this.#tokens.has(token.id)) return refused(`join token ${token.id} exists already`)
    if (token.expiresAt <= time) return refused(`join token ${token.id} would have expired when it became known`)
    if (token.expiresAt > time + joinTokenLifetimeMaxMs + clockSkewMaxMs) {
      return refused(`join token ${token.id} would expire later than any may; is a clock wrong?`)
    }
    const unexpired = this.all().filter(({ expiresAt }) => expiresAt > time)
    if (unexpired.length >= joinTokensMax) {
      return refused(`${joinTokensMax} join tokens have not expired yet; there may be no more at a time`)
    }
    this.#replace(undefined, token)
    if (this.#tokens.size > joinTokensKnownMax) this.#forgetLongestExpired()
    return { kind: 'done', revision: index }
  }

  /** A repeat by an admitted node changes nothing, but is still refused once the token is no longer valid. */
  #use(id: string, node: NodeId, { index, time }: Position): CommandResult {
    const token = this.#tokens.get(id)
    if (token === undefined) return refusedUse('unknown')
    if (token.isRevoked) return refusedUse('revoked')
    if (token.expiresAt <= time) return refusedUse('expired')
    if (!token.usedBy.includes(node)) {
      if (token.usedBy.length >= token.usesMax) return refusedUse('used-up')
      this.#replace(token, { ...token, usedBy: [...token.usedBy, node] })
    }
    return { kind: 'done', revision: index }
  }

  #revoke(id: string, index: Revision): CommandResult {
    const token = this.#tokens.get(id)
    if (token === undefined) return { kind: 'not-found' }
    if (!token.isRevoked) this.#replace(token, { ...token, isRevoked: true })
    return { kind: 'done', revision: index }
  }

  /** Replaces all tokens. */
  restore(tokens: readonly JoinToken[]): void {
    this.#tokens = new Map(tokens.map((token) => [token.id, token]))
    this.#noteChange()
  }

  #forgetLongestExpired(): void {
    const [oldest] = this.all().sort((a, b) => a.expiresAt - b.expiresAt || compareIds(a.id, b.id))
    if (oldest !== undefined) this.#replace(oldest, undefined)
  }

  #replace(before: JoinToken | undefined, after: JoinToken | undefined): void {
    const id = (before ?? after)?.id ?? ''
    this.#changing(id, { before, after })
    if (after === undefined) this.#tokens.delete(id)
    else this.#tokens.set(id, after)
    this.#noteChange()
  }

  #noteChange(): void {
    this.#sorted = null
    this.#forgetFrom = Math.min(...this.all().map(forgottenAt))
  }
}

function forgottenAt({ expiresAt }: JoinToken): number {
  return expiresAt + joinTokenKnownForMs
}

function refusedUse(refusal: TokenRefusal): CommandResult {
  return refused(refusal)
}

/** The reasons for refusing a join token. */
export const tokenRefusals = ['unknown', 'expired', 'used-up', 'revoked'] as const

export type TokenRefusal = (typeof tokenRefusals)[number]
