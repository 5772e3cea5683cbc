import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { ClusterSecret, secretList } from '../../../net/identity/secret.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { keyringState, Rotation } from '../../../state/machine/keyring.ts'
import type { ReadonlyTable } from '../../../state/machine/module.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import type { Sealer } from '../../../state/sealer.ts'
import type { View } from '../../../operations/operation.ts'
import type { Removal } from '../membership/state/outages.ts'
import { canRetire, memberIds, type Members } from './core/completion.ts'
import { idOf, type HeldSecrets } from './held-secrets.ts'
import type { secretView } from './operations.ts'
import type { usedSecretsState } from './state.ts'

/**
 * Rotates the cluster secret in two phases. Every node stores the new secret and acknowledges it; then the leader
 * completes the rotation and every node drops the old one.
 *
 * The log holds only ids. The secret itself travels over peer TLS, so the old secret and a backup do not reveal the new
 * one.
 */
export class SecretRotation {
  readonly #options: SecretRotationOptions
  readonly #loop: ReconcileLoop
  /** Secrets that were submitted to this node and may not be stored yet. */
  #submitted: readonly string[] = []

  constructor(options: SecretRotationOptions) {
    this.#options = options
    this.#loop = new ReconcileLoop(() => this.#reconcile(), options)
    options.keyring.watch(() => this.trigger())
    options.used.watch(() => this.trigger())
    options.rpc.handle(fetchSecret, (id, { from }) =>
      memberIds(options.members()).includes(from) ? (this.#find(id) ?? null) : null,
    )
    this.trigger()
  }

  /** Repeating a request is harmless. A different secret replaces an unfinished rotation. */
  async begin({ secret, force }: { secret: string; force: boolean }, timeoutMs: number): Promise<void> {
    const { keyring, used, sealer, revokeTokens } = this.#options
    await keyring.barrier(timeoutMs)
    const from = this.status().secretId
    if (idOf(secret) === from) {
      if (this.#rotation?.to === from) return
      throw new OperatingError('conflict', 'the cluster already uses this secret; rotate to a new one')
    }
    const key = await sealer.wrapFor(ClusterSecret.from(secret))
    await revokeTokens(timeoutMs)
    if (this.#rotation?.to !== key.secretId) await used.propose('begin', key.secretId, { timeoutMs })
    this.#submitted = [secret, ...this.#submitted].slice(0, submittedMax)
    if (await keyring.propose('beginRotation', { from, key, force }, { timeoutMs })) return this.trigger()
    throw new OperatingError('conflict', `another rotation has just replaced secret ${from}; try again`)
  }

  status(): View<typeof secretView> {
    const { keyring, used, secrets, members, isReachable } = this.#options
    const rotation = this.#rotation
    const unfinished = rotation?.completedAt === null ? rotation : undefined
    const secretId = unfinished?.from ?? rotation?.to ?? idOf(secrets.texts.secret)
    const nextSecretId = unfinished?.to ?? null
    const earlierSecretIds = [...new Set([...used.tables.ids.keys(), ...this.#knownIds])].filter(
      (id) => id !== secretId && id !== nextSecretId,
    )
    const formerHolders = this.#formerHolders()
    return {
      ...(earlierSecretIds.length > 0 && { earlierSecretIds }),
      ...(formerHolders.length > 0 && { formerHolders }),
      secretId,
      nextSecretId,
      rotatedAt: rotation?.completedAt ?? null,
      nodes: memberIds(members()).map((id) => ({
        id,
        state: rotation === undefined ? 'current' : (keyring.tables.progress.get(id) ?? 'pending'),
        reachable: isReachable(id),
      })),
    }
  }

  /** Call it when leadership, membership or reachability may have changed. */
  trigger(): void {
    const rotation = this.#rotation
    const hasStep = rotation !== undefined && (this.#isBehind(rotation) || this.#canComplete(rotation))
    if (hasStep || this.#unrecordedIds.length > 0) this.#loop.trigger()
  }

  stop(): void {
    this.#loop.stop()
  }

  get #rotation(): Rotation | undefined {
    return this.#options.keyring.tables.rotation.get('latest')
  }

  #formerHolders(): string[] {
    const { keyring, used, members, removals } = this.#options
    const { progress } = keyring.tables
    const ids: readonly string[] = memberIds(members())
    const completedAt = this.#rotation?.completedAt ?? Infinity
    const start = used.tables.starts.get('latest')
    // If the start is unknown, any replacement may have come after it.
    const begunAt = start !== undefined && start.to === this.#rotation?.to ? start.at : -Infinity
    // A replaced node keeps its id, and one that has joined but never started has acknowledged nothing.
    const removedSince = removals.entries().flatMap(([node, { at, downSince }]) => {
      const mayHaveIt = progress.has(node) ? at > begunAt : Math.min(at, downSince ?? Infinity) > completedAt
      return mayHaveIt ? node : []
    })
    return [...new Set([...progress.keys().filter((node) => !ids.includes(node)), ...removedSince])]
  }

  /** The secrets that this node knows to be retired, or about to be. */
  get #knownIds(): string[] {
    const from = this.#rotation?.from
    return [...this.#options.secrets.earlierIds, ...(from === undefined ? [] : [from])]
  }

  get #unrecordedIds(): string[] {
    const { used } = this.#options
    return this.#knownIds.filter((id) => !used.tables.ids.has(id))
  }

  #isBehind({ to, completedAt }: Rotation): boolean {
    const { keyring, node, secrets } = this.#options
    const state = keyring.tables.progress.get(node)
    if (completedAt === null) return state === undefined || !secrets.ids.includes(to)
    if (secrets.hasUnusedCopy && secrets.ids.includes(to)) return true
    return state !== 'current' || secrets.texts.nextSecret !== undefined
  }

  #canComplete({ completedAt, force }: Rotation): boolean {
    const { keyring, members, isLeader, isReachable, isLongDown } = this.#options
    const maySkip = (node: NodeId): boolean => !isReachable(node) && (force || isLongDown(node))
    const hasInstalled = (node: NodeId): boolean => keyring.tables.progress.has(node)
    return completedAt === null && isLeader() && canRetire(members(), hasInstalled, maySkip)
  }

  async #reconcile(): Promise<void> {
    const { keyring, used } = this.#options
    // A node that is replaying its log must not act on an earlier rotation.
    await keyring.barrier()
    if (this.#unrecordedIds.length > 0) await used.propose('add', this.#unrecordedIds)
    const rotation = this.#rotation
    if (rotation === undefined) return
    if (this.#isBehind(rotation)) await this.#adopt(rotation)
    else if (this.#canComplete(rotation)) await keyring.propose('completeRotation', rotation.index)
  }

  async #adopt({ index, from, to, completedAt }: Rotation): Promise<void> {
    const { keyring, secrets, node } = this.#options
    const next = this.#find(to) ?? (await this.#fetch(to))
    const previous = completedAt === null ? this.#find(from) : undefined
    await secrets.replace(previous === undefined ? { secret: next } : { secret: previous, nextSecret: next })
    this.#submitted = this.#submitted.filter((secret) => secret !== next)
    await keyring.propose('acknowledge', { index, node, state: completedAt === null ? 'installed' : 'current' })
  }

  #find(id: string): string | undefined {
    return [...secretList(this.#options.secrets.texts), ...this.#submitted].find((secret) => idOf(secret) === id)
  }

  async #fetch(id: string): Promise<string> {
    const { keyring, rpc, members, isReachable } = this.#options
    for (const node of memberIds(members())) {
      if (!keyring.tables.progress.has(node) || !isReachable(node)) continue
      const secret = await rpc.request(node, fetchSecret, id).catch(() => null)
      if (secret !== null && idOf(secret) === id) return secret
    }
    throw new OperatingError('server-unavailable', 'no reachable node holds the new cluster secret yet')
  }
}

export type SecretRotationOptions = LoopPorts & {
  readonly node: NodeId
  readonly keyring: ModuleHandle<typeof keyringState>
  readonly used: ModuleHandle<typeof usedSecretsState>
  readonly removals: ReadonlyTable<Removal>
  readonly sealer: Sealer
  readonly secrets: HeldSecrets
  readonly rpc: Rpc
  readonly members: () => Members
  readonly isLeader: () => boolean
  readonly isReachable: (node: NodeId) => boolean
  /** A learner that has been down for `autopilot.deadVoterMs`. It may stay away for days, so nothing waits for it. */
  readonly isLongDown: (node: NodeId) => boolean
  /** Join tokens are derived from the old secret. */
  readonly revokeTokens: (timeoutMs: number) => Promise<void>
}

const fetchSecret: RpcMethod<string, string | null> = { name: 'secret.fetch' }
const submittedMax = 16
