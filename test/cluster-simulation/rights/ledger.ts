/**
 * What reached the servers and the clients, and the check of it. The check asks no node who may do what: the test
 * knows which rights it has given and ended. From a node it takes only the time at which it applied each log entry.
 */

/** A call that a node has sent to a server, or an event that it has written to a client. */
export type Act = {
  readonly who: string
  readonly way: string
  /** The server, or `client`. */
  readonly to: string
  readonly node: string
  /** Wall time. */
  readonly at: number
  /** The last log entry that the node had applied before that millisecond. */
  readonly applied: number
  readonly input?
  readonly keyId?: string
  /** The person whose subscription a polled event belongs to. */
  readonly subscriber?: string
  /** Who chose the code that received the call. */
  readonly author?: string
}

/** Rights end with a log entry, or at a time. `spares` are the ways that go on, as the manual says. */
export type End = { readonly index?: number; readonly at?: number; readonly spares?: string[] }

export class Ledger {
  readonly acts: Act[] = []
  /** By person. */
  readonly ends = new Map<string, End>()
  /** By person: the key that another has replaced, and a time by which every node knew that. */
  readonly replaced = new Map<string, { keyId: string; at: number }>()
  /** The amounts that an approver has seen and approved. */
  readonly approved = new Set<number>()

  violations(): string[] {
    const found = this.acts.flatMap((act) =>
      Object.entries(rules)
        .filter(([, isBroken]) => isBroken(act, this))
        .map(([rule]) => `${rule}: ${act.way} of ${act.who} to ${act.to}`),
    )
    return [...new Set(found)]
  }
}

const rules: Record<string, (act: Act, ledger: Ledger) => boolean> = {
  'without rights'({ who, way, applied, at }, { ends }) {
    const end = ends.get(who)
    if (end === undefined || end.spares?.includes(way)) return false
    return applied >= (end.index ?? Infinity) || at > (end.at ?? Infinity)
  },
  'as a replaced key'({ who, keyId, input }, { replaced }) {
    const old = replaced.get(who)
    return old !== undefined && keyId === old.keyId && input.startedAt > old.at
  },
  'against a policy': ({ input }) => input?.options?.force !== undefined || input?.port === 22,
  'without approval': ({ input }, { approved }) => input?.amount !== undefined && !approved.has(input.amount),
  "from another's subscription": ({ who, subscriber = who }) => subscriber !== who,
  "to an operator's code": ({ author = 'admin' }) => author !== 'admin',
}
