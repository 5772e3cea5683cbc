import { callerKeys } from '../../../../model/identity/caller.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { Principal } from '../../../../model/identity/principal.ts'
import type { Policy } from '../../access/core/policy.ts'

/** Maps principals to accounts. An account is the id under which one user's personal credentials are stored. */
export class Owners {
  readonly #policy: () => Policy

  constructor(policy: () => Policy) {
    this.#policy = policy
  }

  /** Null without authentication, and for a key that is no longer valid. */
  accountOf(principal: Principal | null | undefined): string | null {
    if (!principal || this.#policy().isRemoved(principal)) return null
    // A run that an earlier release has stored may have a token's principal without its issuer.
    const account = callerKeys.account({ principal: this.#policy().refresh(principal) })
    return account === null || this.hasEnded(account) ? null : account
  }

  require(principal: Principal | null): { account: string; principal: Principal } {
    const account = this.accountOf(principal)
    if (account !== null && principal !== null) return { account, principal }
    throw new OperatingError('not-configured', whyNoAccount(principal))
  }

  /** Whether the account's owner was removed, or its key was revoked, has expired, or has left every file. */
  hasEnded(account: string): boolean {
    return this.#policy().hasCredentialEnded(account)
  }
}

export function whyNoAccount(principal: Principal | null | undefined): string {
  return principal
    ? `the key ${principal.id} that started this work is no longer valid; start the run or apply the workflow again with "quorate workflow apply"`
    : 'personal credentials need authentication, to tell users apart; set auth.apiKeys or auth.jwt'
}
