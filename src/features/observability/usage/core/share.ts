/**
 * One node's answer to a query for usage. The reader's rights are part of the query, so nothing else leaves the node.
 */
import { publicName } from '../../../../mcp/routing/public-name.ts'
import type { ServerName } from '../../../../model/ids.ts'
import { addSums, noSums, omitted, other, split, type Sums, type Visitor } from './sums.ts'

export type Query = {
  readonly by: 'principal' | 'server' | 'tool'
  /** Both days are included. */
  readonly firstDay: number
  readonly lastDay: number
  /** Only the calls of this credential. */
  readonly owner?: string | undefined
  readonly principal?: string | undefined
  readonly server?: string | undefined
  /** Only these tools of `server`, by the server's own names. */
  readonly tools?: readonly string[] | undefined
  readonly listsUsed: boolean
}

/** Tells a node's files from those that it had on another disk. */
export type Origin = {
  readonly createdAt: number
  /** The node ran before that, without counting. */
  readonly isLate: boolean
}

export type Share = {
  readonly rows: readonly (readonly [key: string, sums: Sums])[]
  readonly days: readonly (readonly [day: number, sums: Sums])[]
  /** Credential keys, servers and tools with a call. Empty without `listsUsed`. */
  readonly used: Readonly<Record<'owners' | 'servers' | 'tools', readonly string[]>>
  /** The query needed pairs that have been condensed. */
  readonly isCondensed: boolean
  /** Null if the node cannot read its files. */
  readonly origin: Origin | null
  /** False if the file of a day is damaged. */
  readonly isWhole: boolean
}

export const anonymous = 'anonymous'

/** What the query makes of a name. It is worked out once, because a year has millions of cells. */
type Side = { readonly matches: boolean; readonly row: Sums | null; isUsed: boolean }

export class ShareBuilder {
  readonly #query: Query
  readonly #rows = new Map<string, Sums>()
  readonly #days = new Map<number, Sums>()
  readonly #users = new Map<string, Side>()
  readonly #targets = new Map<string, Side>()
  #isCondensed = false

  constructor(query: Query) {
    this.#query = query
  }

  visitorOf(day: number): Visitor {
    const { by, owner, principal, server, listsUsed } = this.#query
    const total = sumsIn(this.#days, day)
    const [hasUser, hasServer] = [(owner ?? principal) !== undefined, server !== undefined]
    // A condensed call is in two cells (see sums.ts). It is counted from its user's cell if the query is about users
    // and names no server. Otherwise it is counted from its target's cell, unless the query names a user.
    const skipsUserCells = hasServer || (!hasUser && by !== 'principal')
    let [previous, user] = [omitted, this.#users.get(omitted) ?? this.#addUser(omitted)]
    return (userName, targetName, sums) => {
      // A user's cells follow each other.
      if (userName !== previous) user = this.#users.get(userName) ?? this.#addUser(userName)
      previous = userName
      if (!user.matches) return
      const target = this.#targets.get(targetName) ?? this.#addTarget(targetName)
      if (!target.matches) return
      if (targetName === omitted) {
        this.#isCondensed ||= hasUser && (hasServer || by !== 'principal' || listsUsed)
        user.isUsed ||= !hasServer
        if (skipsUserCells) return
      } else if (userName === omitted) {
        this.#isCondensed ||= !hasUser && hasServer && (by === 'principal' || listsUsed)
        target.isUsed ||= !hasUser
        if (hasUser || !skipsUserCells) return
      } else user.isUsed = target.isUsed = true
      addSums(total, sums)
      const row = user.row ?? target.row
      if (row !== null) addSums(row, sums)
    }
  }

  finish(): Omit<Share, 'origin' | 'isWhole'> {
    const used = (sides: ReadonlyMap<string, Side>): string[] =>
      this.#query.listsUsed ? [...sides].flatMap(([name, { isUsed }]) => (isUsed ? [name] : [])) : []
    const targets = used(this.#targets)
    return {
      rows: [...this.#rows].filter(([, { calls }]) => calls > 0),
      days: [...this.#days].filter(([, { calls }]) => calls > 0),
      used: {
        owners: used(this.#users).map((name) => split(name)[0]),
        servers: [...new Set(targets.map((name) => split(name)[0]))],
        tools: targets.flatMap((name) => toolKeyOf(name) ?? []),
      },
      isCondensed: this.#isCondensed,
    }
  }

  #addUser(name: string): Side {
    const { by, ...wanted } = this.#query
    const [owner, principal] = split(name)
    const key = principal ?? (name || other)
    const matches = name === omitted || ((wanted.owner ?? owner) === owner && (wanted.principal ?? key) === key)
    const side = { matches, row: by === 'principal' ? sumsIn(this.#rows, key) : null, isUsed: false }
    this.#users.set(name, side)
    return side
  }

  #addTarget(name: string): Side {
    const { by, ...wanted } = this.#query
    const [server, tool] = split(name)
    const key = by === 'principal' ? null : by === 'tool' ? toolKeyOf(name) : server || other
    const isWanted = (wanted.server ?? server) === server && (wanted.tools?.includes(tool ?? '') ?? true)
    const matches = name === omitted || isWanted
    const side = { matches, row: key === null ? null : sumsIn(this.#rows, key), isUsed: false }
    this.#targets.set(name, side)
    return side
  }
}

/** Null for a server's resources and prompts. */
function toolKeyOf(target: string): string | null {
  if (target === omitted || target === other) return other
  const [server, tool] = split(target)
  return tool === null ? null : tool === other ? `${server}__${other}` : publicName(server as ServerName, tool)
}

export function sumsIn<Key>(all: Map<Key, Sums>, key: Key): Sums {
  let sums = all.get(key)
  if (sums === undefined) all.set(key, (sums = noSums()))
  return sums
}
