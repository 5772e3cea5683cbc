/**
 * The volumes of users on this node. Each is an ordinary `Volume`, with the same checkpoints, layers and blobs as a
 * server's.
 *
 * A server's volume belongs to the node on which the server is placed. A user's belongs to whichever node runs that
 * user's process: routing follows the user's binding, and the process claims the volume as it starts (`claims.ts`). So
 * a failure, a drain, an eviction and an update need no code here. A user without a process has only a record; the
 * directory is deleted a minute after the process.
 *
 * The files that users had before become their volumes (`earlier-files.ts`): with the first process, or else as soon as
 * no process without a volume is left on this node.
 */
import pLimit from 'p-limit'
import type { Call, Outcome } from '../../../../mcp/calls/call.ts'
import type { AttachedVolume } from '../../../../mcp/upstream/stdio/volume-link.ts'
import { anonymousKey, credentialKey } from '../../../../model/identity/caller.ts'
import type { ServerName } from '../../../../model/ids.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { Principal } from '../../../../model/identity/principal.ts'
import { fixedVolumePath, type VolumeSettings } from '../../../../model/server/volume.ts'
import { findsEarlierFiles, type VolumeAccess } from '../../../../model/server/volume-access.ts'
import { takeAtOnce } from '../../../../process/child/process-group.ts'
import type { Pool } from '../../../../process/pool.ts'
import { acrossElection } from '../../../../state/across-election.ts'
import type { ModuleHandle } from '../../../../state/module-handle.ts'
import type { Log } from '../../../../std/log/log.ts'
import { pause } from '../../../../std/pause.ts'
import { sameValue } from '../../../../std/same-value.ts'
import { loadVolume, volumeDirectory } from '../local-volumes.ts'
import type { LocalVolumesOptions } from '../local-volumes.ts'
import { isLocal } from '../session.ts'
import type { GatedCall, Seed, Volume } from '../volume.ts'
import { UserVolumeClaims, type ClaimParts } from './claims.ts'
import { seedOf, withEarlierFiles } from './earlier-files.ts'
import type { EarlierFileParts, FileOwner } from './earlier-files.ts'
import { readUserVolumeKey, userVolumeKey, type userVolumesState } from './state.ts'
import { noteMigration, prepareMigration } from './migration.ts'
import { isStranded, refuseStranded } from './stranded-runs.ts'
import { VolumeSizes } from './volume-sizes.ts'
import { WorkingCopies, type WorkingCopy } from './working-copies.ts'

/** A definition with user volumes. */
export type VolumeServer = Omit<FileOwner, 'account'> & {
  readonly volume: VolumeSettings
  /** Absent if this node cannot open the definition. */
  readonly access?: VolumeAccess | undefined
}

export type UserVolumesOptions = Omit<LocalVolumesOptions, 'placement' | 'restart'> &
  ClaimParts &
  EarlierFileParts & {
    readonly state: ModuleHandle<typeof userVolumesState>
    readonly pool: Pick<Pool, 'ownedBy'>
    /** The server's newest definition, if that has user volumes. */
    readonly definitionOf: (server: ServerName) => VolumeServer | undefined
    /** The id of each known user, by the key of their credential. */
    readonly principals: () => ReadonlyMap<string, string>
    /** Whether the credential has ended and its data is not kept. A key that this node does not know yet counts. */
    readonly isGone: (owner: string) => boolean
    /** Whether the user can make requests with this credential now. */
    readonly isPresent: (owner: string, id: string) => boolean
    /** The node of the user's last process. */
    readonly nodeOf: (server: ServerName, owner: string) => string | undefined
  }

export class UserVolumes {
  readonly claims: UserVolumeClaims
  readonly #options: UserVolumesOptions
  readonly #copies: WorkingCopies
  readonly #sizes: VolumeSizes
  /** Limits the cleanups and migrations that run in the background. */
  readonly #inBackground = pLimit(4)
  readonly #stopped = new AbortController()
  readonly #unwatch: () => void

  /** The stored state must be loaded, and no process of an earlier run may be left. */
  constructor(options: UserVolumesOptions) {
    const { state } = options
    this.#options = options
    this.claims = new UserVolumeClaims(options)
    this.#sizes = new VolumeSizes(options)
    this.#copies = new WorkingCopies({
      ...options,
      stopped: this.#stopped.signal,
      inBackground: this.#inBackground,
      load: (name, copy) => this.#load(name, copy),
    })
    this.#unwatch = state.watch(({ keys }) => keys.volumes.forEach((name) => this.#recordChanged(name)))
    this.#copies.removeLeftovers()
  }

  stop(): void {
    this.#stopped.abort()
    this.#unwatch()
    this.#copies.cancelRemovals()
  }

  async attach(server: VolumeServer, account: string, cancelled: AbortSignal): Promise<AttachedVolume> {
    const { state, clock } = this.#options
    const [name, owner] = [userVolumeKey(server.name, account), { ...server, account }]
    const { entry, release } = this.#copies.hold(name)
    let isSeeded = false
    const seed: Seed = async (directory) => (isSeeded = await seedOf(this.#options, owner)(directory))
    const attaching = entry.volume.then((volume) => volume.attach(server.volume, cancelled, seed))
    const attached = await new Promise<AttachedVolume>((resolve, reject) => {
      // It may be waiting for another version's process, which has no reason to end.
      cancelled.addEventListener('abort', () => reject(new OperatingError('cancelled', 'the process was stopped')))
      attaching.then(resolve, reject)
    }).catch((error: unknown) => {
      void attaching.then((late) => late.detach(), ignore).finally(release)
      throw withRemedy(error)
    })
    // Files that did not fit are stored later, if at all, and must then seed the volume again.
    const note = (): void => {
      if (!isSeeded || !state.tables.volumes.get(name)?.sequence) return
      isSeeded = false
      noteMigration(this.#options, owner, { wereTaken: true, at: clock.now() })
    }
    const { access } = server
    const { sequence = 0, writer = 0, access: earlier } = state.tables.volumes.get(name) ?? {}
    const isInReach = sequence === 0 || !earlier || !access || findsEarlierFiles(earlier, access)
    const stored = isInReach ? 'kept' : 'out-of-reach'
    const detach = (hasCrashed?: boolean): Promise<void> => {
      // The first report may have been lost, or the cluster may have been upgraded since.
      if (isInReach && access) this.#reportAccess(name, writer, access)
      return attached.detach(hasCrashed).then(note).finally(release)
    }
    note()
    if (isInReach && access) this.#reportAccess(name, writer, access)
    return { ...attached, content: isSeeded || sequence > 0 ? stored : 'empty', detach }
  }

  /** Records how the server finds its volume. The write runs in the background. */
  #reportAccess(name: string, writer: number, access: VolumeAccess): void {
    const { state } = this.#options
    const record = state.tables.volumes.get(name)
    if (record?.writer !== writer || sameValue(record.access, access)) return
    state.propose('setAccess', { name, writer, access }).catch(ignore)
  }

  /** For a process that serves no user, and only supplies listings and health. */
  async attachScratch(directory: string): Promise<AttachedVolume> {
    const { directoryAt } = await this.#options.disk.volumes()
    await directoryAt(directory).replace([], () => [])
    const detach = (): Promise<void> => this.#copies.removeScratch(directory)
    return {
      path: fixedVolumePath,
      processStarted: ignore,
      processReady: ignore,
      callSent: () => null,
      questionAsked: () => () => null,
      processEnded: ignore,
      takeStep: takeAtOnce,
      detach,
    }
  }

  /** Holds the result of a call until the user's volume is stored, and no other node can answer from it. */
  async call(
    { server, context }: Pick<Call, 'server' | 'context'>,
    principal: Principal | null,
    call: GatedCall | null,
    run: GatedCall['run'],
  ): Promise<Outcome> {
    if (principal !== null && context?.workflow !== undefined && isStranded(this.#options, server, principal)) {
      const error = await refuseStranded(this.#options, server, principal)
      if (error !== null) return { kind: 'rejected', error }
    }
    const name = volumeOf(server, principal)
    const { entry, release } = this.#copies.hold(name)
    entry.principal = principal?.id ?? anonymousKey
    try {
      const outcome = await (call === null ? run() : (entry.loaded ?? (await entry.volume)).call(call))
      const otherLease = this.claims.otherLease(name)
      return otherLease === undefined ? outcome : await otherLease.then(() => outcome)
    } finally {
      release()
    }
  }

  /** Whether another node has made the last claim of the user's volume, as far as this one knows. */
  isElsewhere(server: ServerName, principal: Principal | null): boolean {
    const { state, node } = this.#options
    return (state.tables.volumes.get(volumeOf(server, principal))?.node ?? node) !== node
  }

  resize(server: ServerName, bytesMax: number): void {
    this.#copies.resize(server, bytesMax)
  }

  /**
   * Another node is about to claim the volume. Resolves once the user's process has ended here, and its files are
   * stored.
   */
  async release(name: string): Promise<void> {
    const { pool, state, clock, definitionOf } = this.#options
    const { server, owner } = readUserVolumeKey(name)
    const { entry, release } = this.#copies.hold(name)
    try {
      const volume = entry.loaded ?? (await entry.volume)
      const stored = volume.handOver().catch((error: unknown) => {
        // No acknowledged write is among changes that do not fit.
        if (!isLocal(error)) throw error
      })
      const yielded = stored.finally(() => (entry.yieldsUntil = clock.monotonic() + yieldMs))
      await Promise.all([yielded, ...pool.ownedBy(server, owner).map((process) => process.remove())])
      const definition = definitionOf(server)
      if (definition && !state.tables.volumes.has(name)) await this.storeEarlierFiles(definition, [owner])
    } finally {
      release()
    }
  }

  /**
   * Makes volumes of the files that users without a process have on this node, unless their last process ran on
   * another.
   */
  async storeEarlierFiles(server: VolumeServer, accounts?: readonly string[]): Promise<void> {
    const known = this.#options.principals()
    const store = async (account: string): Promise<void> => {
      if (!known.has(account) || !prepareMigration(this.#options, { ...server, account })) return
      await (await this.attach(server, account, this.#stopped.signal)).detach()
    }
    const waiting = await withEarlierFiles(this.#options, server, accounts ?? known.keys())
    await Promise.all(waiting.map((each) => (accounts ? store(each) : this.#inBackground(() => store(each)))))
  }

  #load(name: string, entry: WorkingCopy): Promise<Volume> {
    const { dataDir, pool, log } = this.#options
    const { server, owner } = readUserVolumeKey(name)
    return loadVolume(volumeDirectory(dataDir, server, owner), {
      ...this.#options,
      name,
      isNeeded: () => entry.holds > 0,
      claim: (cancelled) => this.#claim(name, entry, cancelled),
      refuseGrowth: (bytes) => this.#sizes.refuseGrowth(name, bytes),
      restart: () => pool.ownedBy(server, owner).forEach((process) => void process.remove({ now: true })),
      log: withoutPaths(log.child({ server, caller: owner.slice(0, 8) })),
    })
  }

  async #claim(name: string, entry: WorkingCopy, cancelled: AbortSignal): Promise<number | null> {
    const { state, principals, isGone, nodeOf, dataDir, clock } = this.#options
    const { server, owner } = readUserVolumeKey(name)
    const yieldsMs = entry.yieldsUntil - clock.monotonic()
    if (yieldsMs > 0) return pause(yieldsMs, { clock }).then(() => null)
    // A call that has waited since before a revocation must not replace the deleted volume with an empty one.
    if (!state.tables.volumes.has(name) && isGone(owner)) {
      await acrossElection(() => state.barrier(), { clock, isIdempotent: true })
      if (isGone(owner)) throw new OperatingError('denied', "the caller's access has been revoked")
    }
    const isNew = !state.tables.volumes.has(name)
    const principal = isNew ? (entry.principal ?? principals().get(owner)) : undefined
    const directory = volumeDirectory(dataDir, server, owner)
    return this.claims.claim({ name, directory, principal, formerNode: nodeOf(server, owner), cancelled })
  }

  #recordChanged(name: string): void {
    if (!this.#sizes.follow(name)) return
    this.claims.noteChange(name)
    this.#copies.writerChanged(name)
  }
}

function volumeOf(server: ServerName, principal: Principal | null): string {
  return userVolumeKey(server, principal === null ? anonymousKey : credentialKey(principal))
}

function withRemedy(error: unknown): unknown {
  if (!(error instanceof OperatingError) || error.code !== 'not-found') return error
  return new OperatingError(error.code, `${error.message}; try again, or ask an admin to import or delete your volume`)
}

/** Operators read the log, and the names of a user's files are private. Messages put them in quotes. */
function withoutPaths(log: Log): Log {
  const warn: Log['warn'] = (event, { reason, ...fields } = {}) =>
    log.warn(event, { ...fields, reason: typeof reason === 'string' ? reason.replace(/".*"/s, 'of a file') : reason })
  return {
    debug: (event, fields) => log.debug(event, fields),
    info: (event, fields) => log.info(event, fields),
    warn,
    error: (event, fields) => log.error(event, fields),
    child: (fields) => withoutPaths(log.child(fields)),
  }
}

const ignore = (): void => undefined
const yieldMs = 250
