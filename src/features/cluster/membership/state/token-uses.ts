/**
 * Which machine has used each one-use join token. The token itself counts node ids, and lets an id repeat its join. Any
 * machine can claim an id, so a repeat must also come from the same machine.
 */
import { levelOf } from '../../../../model/cluster/feature-level.ts'
import { joinTokensKnownMax } from '../../../../model/cluster/join-token-limits.ts'
import { defineModule, table } from '../../../../state/machine/module.ts'

export type TokenUse = { readonly machine: string; readonly expiresAt: number }

export const tokenUsesState = defineModule({
  name: 'token-uses',
  level: levelOf.directoryIds,
  tables: {
    /** By the token's id. A record expires with its token. */
    machines: table<TokenUse>({ expiresAt: ({ expiresAt }) => expiresAt }),
  },
  commands: {
    /** Returns whether the token belongs to this machine. */
    claim({ tables: { machines } }, { token, ...use }: TokenUse & { readonly token: string }): boolean {
      if (!machines.has(token) && machines.size < joinTokensKnownMax) machines.set(token, use)
      return machines.get(token)?.machine === use.machine
    },
  },
  // A restore drops the tokens.
  onRestore: ({ tables }) => tables.machines.clear(),
})
