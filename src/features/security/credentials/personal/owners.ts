import { OperatingError } from '../../../../model/operating-error.ts'
import type { Principal } from '../../../../model/principal.ts'
import { sha256Hex } from '../../../../std/hash.ts'
import type { Policy } from '../../access/core/policy.ts'

/**
 * Maps principals to accounts, under which personal credentials are stored. A name alone is not enough: the name of a key can be
 * given to another person, and a subject is unique only at its issuer. So an account belongs to one key, or one subject of one issuer.
 */
export class Owners {
  readonly #policy: () => Policy
  readonly #byPolicy = new WeakMap<Policy, PolicyAccounts>()

  constructor(policy: () => Policy) {
    this.#policy = policy
  }

  /** Null without authentication, and for a key that is no longer valid. */
  accountOf(principal: Principal | null | undefined): string | null {
    if (!principal) return null
    const { ofPrincipal, ofKeys, issuer } = this.#accounts()
    let account = ofPrincipal.get(principal)
    if (account === undefined) {
      const derived = derive(principal, issuer)
      account = derived.startsWith(keyPrefix) && !ofKeys.has(derived) ? null : derived
      ofPrincipal.set(principal, account)
    }
    return account
  }

  require(principal: Principal | null): { account: string; principal: Principal } {
    const account = this.accountOf(principal)
    if (account !== null && principal !== null) return { account, principal }
    throw new OperatingError('not-configured', whyNoAccount(principal))
  }

  /** Whether the account's key was revoked, has expired, or was removed from every file. */
  hasEnded(account: string): boolean {
    return account.startsWith(keyPrefix) && !this.#accounts().ofKeys.has(account)
  }

  #accounts(): PolicyAccounts {
    const policy = this.#policy()
    let accounts = this.#byPolicy.get(policy)
    if (accounts === undefined) {
      const issuer = policy.jwt?.issuer ?? ''
      const keys = policy.keys.flatMap(({ hash }) => policy.principalOfKey(hash) ?? [])
      accounts = { issuer, ofKeys: new Set(keys.map((key) => derive(key, issuer))), ofPrincipal: new WeakMap() }
      this.#byPolicy.set(policy, accounts)
    }
    return accounts
  }
}

export function whyNoAccount(principal: Principal | null | undefined): string {
  return principal
    ? `the key ${principal.id} that started this work is no longer valid; start the run or apply the workflow again`
    : 'personal credentials need authentication, to tell users apart; set auth.apiKeys or auth.jwt'
}

type PolicyAccounts = {
  readonly issuer: string
  readonly ofKeys: ReadonlySet<string>
  readonly ofPrincipal: WeakMap<Principal, string | null>
}

const keyPrefix = 'k'

function derive({ id, keyId = '' }: Principal, issuer: string): string {
  const digest = sha256Hex(JSON.stringify([id, id.startsWith('jwt:') ? issuer : keyId])).slice(0, 32)
  return `${id.startsWith('key:') ? keyPrefix : 'p'}${digest}`
}
