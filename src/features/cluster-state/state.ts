import { levelOf } from '../../model/cluster/feature-level.ts'
import type { SessionRecord } from '../../model/client-session.ts'
import type { NodeId, ServerName, SessionId } from '../../model/ids.ts'
import type { Drain, Member } from '../../model/cluster/member.ts'
import type { Replica } from '../../model/server/replica.ts'
import type { ReplicasByServer } from '../../model/server/replica-table.ts'
import { isOneOf } from '../../state/machine/command-codec.ts'
import type { Position } from '../../state/machine/module-store.ts'
import type { RecordCodec, RecordObserver } from '../../state/machine/records.ts'
import type { CommandResult } from '../../state/machine/result.ts'
import { StateMachine } from '../../state/machine/state-machine.ts'
import { commandCodec } from './command.ts'
import type { FeatureCommand } from './command.ts'
import type { StateChange, StateReader } from './reader.ts'
import { snapshotCodec } from './snapshot.ts'
import type { FeatureLists } from './snapshot.ts'
import { kvCommands, kvRecords } from '../kv/state/codec.ts'
import type { KvEntry } from '../kv/state/codec.ts'
import { KeyValues } from '../kv/state/key-values.ts'
import { JoinTokens } from '../cluster/membership/state/join-tokens.ts'
import { drainRecords, memberCommands, memberRecords } from '../cluster/membership/state/member-codec.ts'
import { MemberDirectory } from '../cluster/membership/state/members.ts'
import { tokenCommands, tokenRecords } from '../cluster/membership/state/token-codec.ts'
import type { JoinToken } from '../cluster/membership/state/token-codec.ts'
import { replicaRecords } from '../servers/registry/state/replica-codec.ts'
import { Replicas } from '../servers/registry/state/replicas.ts'
import { sessionCommands, sessionRecords } from '../clients/sessions/state/codec.ts'
import { SessionStore } from '../clients/sessions/state/session-store.ts'
import { stateModules } from '../state-modules.ts'

/** The state machine with all features installed. It only connects them; each feature's rules are in its own folder. */
export class ClusterState extends StateMachine<FeatureCommand, FeatureLists> implements StateReader {
  readonly commands = commandCodec
  protected readonly snapshots = snapshotCodec
  readonly #kv = new KeyValues(this.content.track(kvRecords))
  readonly #replicas = new Replicas(this.#track(replicaRecords, ['catalog']))
  readonly #tokens = new JoinTokens(this.#track(tokenRecords, ['tokens']))
  readonly #sessions = new SessionStore(this.content.track(sessionRecords))
  readonly #members = new MemberDirectory({
    member: this.#track(memberRecords, ['members']),
    drain: this.#track(drainRecords, ['members', 'catalog']),
    down: (node, generation) => this.#replicas.fail(node, generation),
    removed: (node) => {
      this.forgetReports(node)
      this.#replicas.withdraw(node)
    },
  })
  readonly #changed = new Set<Topic>()
  #catalogVersion = 0

  constructor(modules = stateModules, onCommandError: (error: unknown) => void = () => {}) {
    super(modules, onCommandError)
  }

  get catalogVersion(): number {
    return this.#catalogVersion
  }

  get kvBytes(): number {
    return this.#kv.bytes
  }

  get clientSessionCount(): number {
    return this.#sessions.size
  }

  get nextSessionEnd(): number | null {
    return this.#sessions.nextEnd
  }

  kvGet(key: string): KvEntry | undefined {
    return this.#kv.find(key)
  }

  kvList(options: { prefix: string; after: string | null; limit: number }): ReturnType<StateReader['kvList']> {
    return this.#kv.list(options)
  }

  replicas(): readonly Replica[] {
    return this.#replicas.sorted()
  }

  replicasByServer(): ReplicasByServer {
    return this.#replicas.table.byServer
  }

  followReplicas(): () => ServerName[] {
    return this.#replicas.table.follow()
  }

  tokens(): readonly JoinToken[] {
    return this.#tokens.sorted()
  }

  token(id: string): JoinToken | undefined {
    return this.#tokens.find(id)
  }

  clientSessions(): readonly SessionRecord[] {
    return this.#sessions.all()
  }

  clientSession(id: SessionId): SessionRecord | undefined {
    return this.#sessions.find(id)
  }

  members(): readonly Member[] {
    return this.#members.sorted()
  }

  drains(): ReadonlyMap<NodeId, Drain> {
    return this.#members.drains()
  }

  drainCancelledAt(node: NodeId): number {
    return this.#members.drainCancelledAt(node)
  }

  /** The changes since the last call. */
  takeChange(): StateChange {
    return {
      kv: this.#kv.takeEvents(),
      catalog: this.#changed.delete('catalog'),
      members: this.#changed.delete('members'),
      tokens: this.#changed.delete('tokens'),
      sessionsEnded: this.#sessions.takeEnded(),
      sessionsPinned: this.#sessions.takePinned(),
      checks: this.takeChecksChanged(),
    }
  }

  describe({ kv }: FeatureLists): Record<string, number> {
    return { keys: kv.length }
  }

  protected applyOwn(command: FeatureCommand, position: Position): CommandResult {
    if (isOneOf(kvCommands, command)) return this.#kv.apply(command, position)
    if (isOneOf(sessionCommands, command)) return this.#sessions.apply(command, position)
    if (isOneOf(memberCommands, command)) return this.#members.apply(command, position)
    if (isOneOf(tokenCommands, command)) return this.#tokens.apply(command, position)
    return this.#replicas.apply(command, position, (node) => this.#members.find(node))
  }

  protected advance(time: number, before: number): void {
    this.#tokens.advance(time)
    if (this.featureLevel >= levelOf.sessionsOutlastOutages) this.#sessions.skipOutage(before, time)
    this.#sessions.advance(time)
  }

  protected captureLists(): FeatureLists {
    return {
      ...this.#members.capture(),
      kv: this.#kv.all(),
      replicas: this.#replicas.all(),
      tokens: this.#tokens.all(),
      sessions: this.#sessions.all(),
    }
  }

  protected *restoringLists(lists: FeatureLists): Generator<void, void, void> {
    const kv = yield* this.#kv.restoring(lists.kv)
    const sessions = yield* this.#sessions.restoring(lists.sessions)
    kv.commit()
    sessions.commit()
    this.#members.restore(lists)
    this.#replicas.restore(lists.replicas)
    this.#tokens.restore(lists.tokens)
    this.#note(['members', 'catalog', 'tokens'])
  }

  protected isMember(node: NodeId): boolean {
    return this.#members.find(node) !== undefined
  }

  #track<Item>(codec: RecordCodec<Item>, topics: readonly Topic[]): RecordObserver<Item> {
    const observe = this.content.track(codec)
    return (key, change) => {
      observe(key, change)
      this.#note(topics)
    }
  }

  #note(topics: readonly Topic[]): void {
    for (const topic of topics) this.#changed.add(topic)
    if (topics.some((topic) => topic !== 'tokens')) this.#catalogVersion += 1
  }
}

type Topic = 'catalog' | 'members' | 'tokens'
