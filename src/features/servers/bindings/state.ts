/**
 * The tables of bindings (bindings.ts): the node that serves each principal, and the process that holds each caller's
 * state. The node that serves a session is stored in the session's own record.
 */
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { defineModule, table } from '../../../state/machine/module.ts'

export type ProcessRecord = {
  readonly node: string
  readonly process: string
  /** When it replaced another. A node without a leader can commit that only later. */
  readonly since?: number
  /** The caller's clients that have used this process, oldest first. */
  readonly current: readonly string[]
  /** The clients that last used an earlier process, and have not been told that its state is lost. */
  readonly behind: readonly string[]
  /** The log index of the last `markBehind`. A writer that did not know of it cannot undo it. */
  readonly markedAt?: number
}

export function withBehind<Kept extends ProcessRecord>(record: Kept, clients: readonly string[]): Kept {
  const current = record.current.filter((client) => !clients.includes(client))
  return { ...record, current, behind: [...new Set([...record.behind, ...clients])] }
}

export const processRecordsMax = 100_000
export const processRecordTtlMs = 30 * 86_400_000

/** `from` is the process that the proposer knew. If another node has replaced it meanwhile, that record stands. */
type Put = {
  readonly server: string
  readonly owner: string
  readonly record: ProcessRecord
  readonly from: string | null
}

export const processesState = defineModule({
  name: 'processes',
  level: 4,
  tables: {
    /** By `server/owner`. */
    records: table<ProcessRecord & { readonly until: number }>({ expiresAt: ({ until }) => until }),
    /** The servers that have records. Only releases up to 0.12.0 set `isShared`, or propose `share`. */
    servers: table<{ readonly isShared: boolean }>(),
  },
  commands: {
    put({ tables: { records, servers }, time }, { server, owner, record, from }: Put): 'stored' | 'replaced' | 'full' {
      const key = `${server}/${owner}`
      const { process: known, behind = [], markedAt = 0 } = records.get(key) ?? {}
      if (known === undefined && records.size >= processRecordsMax) return 'full'
      if (known !== undefined && known !== from && known !== record.process) return 'replaced'
      const merged = markedAt > (record.markedAt ?? 0) ? { ...withBehind(record, behind), markedAt } : record
      records.set(key, { ...merged, until: time + processRecordTtlMs })
      if (!servers.has(server)) servers.set(server, { isShared: false })
      return 'stored'
    },
    markBehind({ tables: { records }, index }, { key, clients }: { key: string; clients: readonly string[] }) {
      const record = records.get(key)
      if (record !== undefined) records.set(key, { ...withBehind(record, clients), markedAt: index })
      return null
    },
    end({ tables }, { key, process: ended }: { key: string; process: string }) {
      if (tables.records.get(key)?.process === ended) tables.records.delete(key)
      return null
    },
    share({ tables }, server: string) {
      tables.servers.set(server, { isShared: true })
      return null
    },
    forget({ tables }, server: string) {
      tables.records.clear({ prefix: `${server}/` })
      tables.servers.delete(server)
      return null
    },
  },
  commandLevels: { markBehind: levelOf.lastingMarks, end: levelOf.nestedWorkflows },
})

const askingServersMax = 100_000

/** The shared servers that had asked a question in release 0.12.0. It exists only so that logs and snapshots load. */
export const questionsState = defineModule({
  name: 'questions',
  level: levelOf.questions,
  tables: { servers: table<{ readonly since: number }>() },
  commands: {
    add({ tables: { servers }, time }, server: string): boolean {
      if (!servers.has(server) && servers.size < askingServersMax) servers.set(server, { since: time })
      return servers.has(server)
    },
    forget({ tables }, server: string) {
      tables.servers.delete(server)
      return null
    },
  },
})

export const principalPinsMax = 100_000
export const principalPinTtlMs = 30 * 86_400_000

/** `from` is the pin that the proposer knew. If another node has moved it meanwhile, that move stands. */
type Move = { readonly key: string; readonly node: string; readonly from: string | null }

export const affinityState = defineModule({
  name: 'affinity',
  level: 3,
  tables: { pins: table<{ node: string; until: number }>({ expiresAt: ({ until }) => until }) },
  commands: {
    pin({ tables: { pins }, time }, { key, node, from }: Move): boolean {
      const current = pins.get(key)?.node
      if (current === undefined ? pins.size >= principalPinsMax : current !== from && current !== node) return false
      pins.set(key, { node, until: time + principalPinTtlMs })
      return true
    },
  },
  // The nodes of the restored cluster may be others.
  onRestore: ({ tables }) => tables.pins.clear(),
})
