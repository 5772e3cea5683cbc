/**
 * The record of one seed: what the clients saw, what the scripted servers did, and what happened to the machines and
 * the network. It holds nothing from a node's log or state. The safety checks read only this, so a test can invent one.
 */
import type { Plan } from './plan.ts'
import { Troubles } from './troubles.ts'

export type ProcessRecord = {
  readonly server: string
  readonly node: string
  readonly version: string
  /** Numbers the definitions that nodes have launched. A restart launches a new one with the same version. */
  readonly definition: number
  /** Its package has a release that the registry offered only while nobody asked for an update. */
  readonly isUnwanted?: boolean
  /** The account that the node started it for. */
  readonly owner?: string
  /** The name of its volume's directory. */
  readonly volume?: string
  /** When the node asked for it, and when the program began to run. A program that fails at once has no `startedAt`. */
  readonly openedAt: number
  startedAt?: number
  /** When the node asked it to stop, and when it exited. Infinity until then. */
  readonly closedAt: number
  readonly exitedAt: number
}

/** A request that a client has sent to the node `via`. */
type Request = { readonly via: string; readonly began: number; readonly ended: number }
export type Store = 'kv' | 'settings' | 'runs'
/**
 * Each write adds a new name to its store, and nothing deletes one. `revisions` has one entry for each answered repeat.
 */
export type StoreWrite = Request & {
  readonly store: Store
  readonly name: string
  readonly outcome: 'acknowledged' | 'refused' | 'unknown'
  readonly revisions?: number[]
}
/** A read asks for the name in `only`, or else for all. */
export type StoreRead = Request & { readonly store: Store; readonly only?: string; readonly found: readonly string[] }

export class History {
  readonly plan: Plan
  readonly troubles: Troubles
  /** Tool calls, in the order of their ends. */
  readonly calls = []
  /** What was shown to whom. */
  readonly sights: { mark: string; text: string }[] = []
  /** The questions and log messages that each person has received. Each names the person whose call has caused it. */
  readonly messages: { mark: string; text: string }[] = []
  /** The calls during which a server learned that nobody can answer, and whether their client could have. */
  readonly unanswerable: { mark: string; canAnswer: boolean }[] = []
  readonly writes: StoreWrite[] = []
  readonly reads: StoreRead[] = []
  /** The workflows that somebody has started without the right to their tools. */
  readonly forbiddenWorkflows = new Set<string>()
  /** Requests that must be refused. One with `since` is forbidden by a change that was acknowledged at that time. */
  readonly forbidden: { what: string; word?: string; status?: number; since?: number; via?: string; began?: number }[] =
    []
  /** How many people got a key for each invitation. */
  readonly invitations: { name: string; winners: number; isUsed: boolean }[] = []
  /** The accepted updates to versions that do not start, with the status at which the operator saw them end. */
  readonly badRollouts: { server: string; status: string; began: number; ended: number }[] = []

  /** Every process of the servers. An answer names its process by the index. */
  readonly processes: ProcessRecord[] = []
  /**
   * Each time that a node has asked the registry for a release. The attempts of one install have the same `request`.
   */
  readonly installs: { server: string; request: string; isUnwanted: boolean; at: number }[] = []
  /** The words that the servers have stored. */
  readonly effects: string[] = []
  /** When each word was last stored, and when an approver first let it pass. */
  readonly storedAt = new Map<string, number>()
  readonly approvedAt = new Map<string, number>()
  /** Each arrival of a write at a server, which may be long before its effect. */
  readonly sends: { word: string; node: string; at: number }[] = []
  /** By a person's mark: when the end of their key was acknowledged. */
  readonly dismissedAt = new Map<string, number>()
  /** The calls that the sagas and the schedule have made. */
  readonly ledger: { tool: 'book' | 'cancel' | 'tick'; entry: string; run?: string }[] = []

  /** When a wire was cut or repaired, or a node started, stopped, froze or thawed. */
  readonly networkChanges: number[] = []
  readonly stops: { node: string; at: number }[] = []
  /** When the faults began, and when the cluster had recovered from them. */
  faultsBeganAt = Infinity
  recoveredAt = Infinity

  /** How often each exemption has excused something. */
  readonly exemptionsUsed = new Map<string, number>()

  constructor(plan: Plan, now: () => number) {
    this.plan = plan
    this.troubles = new Troubles(now)
  }

  server(name: string) {
    return this.plan.servers.find((each) => each.name === name)
  }
}

export const describeProcess = ({ server, node, openedAt }: ProcessRecord): string =>
  `the process of ${server} that ${node} started at ${openedAt / 1000} s`
