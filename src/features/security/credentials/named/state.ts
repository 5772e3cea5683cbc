/** Sealed named credentials, and the registered definitions that may receive them. */
import type { CredentialKind } from '../../../../model/server/credential-references.ts'
import { defineModule, table, type Table } from '../../../../state/machine/module.ts'

export type NamedCredential = {
  readonly sealed: string
  /** The `callerKeys.author` of whoever set it, or null without authentication. */
  readonly setBy: string | null
  /** Log time. */
  readonly setAt: number
}

/**
 * Lets one definition of a registered server receive a credential. `recipient` is a keyed digest of everything that
 * decides where the value goes. `by` is the credential's owner at that time, or null for an admin.
 */
export type Approval = { readonly recipient: string; readonly by: string | null; readonly at: number }

export type NewApproval = Omit<Approval, 'at'> & { readonly key: string }

export const namedCredentialsMax = 10_000
/** More than the versions that a server can roll back to. */
const approvalsMax = 16

export function approvalKey(server: string, kind: CredentialKind, name: string): string {
  return `${server}/${kind}/${name}`
}

/** `isAdmin`: the caller may replace what another principal has set. */
type Write = { readonly name: string; readonly by: string | null; readonly isAdmin: boolean }

/** `ifSetAt`: apply only if the stored value has this `setAt`; 0 means that there must be none. */
type NewValue = Write & {
  readonly sealed: string
  readonly approvals: readonly NewApproval[]
  readonly ifSetAt?: number | undefined
}

export const namedCredentialsState = defineModule({
  name: 'named-credentials',
  level: 3,
  tables: {
    credentials: table<NamedCredential>(),
    /** By `approvalKey`, oldest first. They outlive the credential, so that setting it again repairs its servers. */
    approvals: table<readonly Approval[]>(),
  },
  commands: {
    set({ tables, time }, input: NewValue) {
      const { name, sealed, by, isAdmin } = input
      const current = tables.credentials.get(name)
      if (current !== undefined && !isAdmin && current.setBy !== by) return 'not-owner'
      if (input.ifSetAt !== undefined && input.ifSetAt !== (current?.setAt ?? 0)) return 'stale'
      if (current === undefined && tables.credentials.size >= namedCredentialsMax) return 'full'
      tables.credentials.set(name, { sealed, setBy: by, setAt: time })
      approve(tables.approvals, input.approvals, time)
      return current === undefined ? 'created' : current.sealed === sealed ? 'unchanged' : 'replaced'
    },
    delete({ tables }, { name, by, isAdmin }: Write) {
      const current = tables.credentials.get(name)
      if (current === undefined) return 'not-found'
      if (!isAdmin && current.setBy !== by) return 'not-owner'
      tables.credentials.delete(name)
      return 'deleted'
    },
    approve({ tables, time }, approvals: readonly NewApproval[]) {
      approve(tables.approvals, approvals, time)
      return null
    },
    /** Keeps approvals from `before` on, whose registration may still be on its way. */
    forgetApprovals({ tables }, { keys, before }: { readonly keys: readonly string[]; readonly before: number }) {
      for (const key of keys)
        if (tables.approvals.get(key)?.every(({ at }) => at < before)) tables.approvals.delete(key)
      return null
    },
  },
})

function approve(stored: Table<readonly Approval[]>, approvals: readonly NewApproval[], at: number): void {
  for (const { key, recipient, by } of approvals) {
    const others = (stored.get(key) ?? []).filter((each) => each.recipient !== recipient || each.by !== by)
    stored.set(key, [...others, { recipient, by, at }].slice(-approvalsMax))
  }
}
