/**
 * Knows how a volume's directory differs from the newest checkpoint, without reading any file: each path has a stamp
 * that changes whenever its entry does. A small volume is scanned in full each time. In a large one, a tracker narrows
 * the scan, and a full scan checks the tracker once a minute. An idle volume of any size is left to the tracker, and
 * not scanned at all.
 */
import pLimit from 'p-limit'
import { OperatingError } from '../../../model/operating-error.ts'
import { tmpFolder } from '../../../model/server/volume.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import type { ChangeTracker, Scope } from './change-tracker.ts'
import type { Exclusion } from './core/exclusions.ts'
import { isBelowAny, limits, refusalOf, type Usage } from './core/image.ts'
import type { Found, VolumeDirectory } from './directory.ts'
import type { Processes } from './server-processes.ts'

export type Directory = Pick<VolumeDirectory, keyof VolumeDirectory>

/** A path as it was when it matched the checkpoint. An empty stamp matches nothing. */
export type Known = { readonly stamp: string; readonly dataBytes: number }

/** Null stands for a deleted path. */
export type Differences<Value = Found> = ReadonlyMap<string, Value | null>

export class DirectoryLost extends OperatingError {
  constructor() {
    super('storage-failed', 'the directory of the volume was removed or replaced')
  }
}

type SurveyOptions = { readonly name: string; readonly directory: Directory; readonly clock: Clock; readonly log: Log }

/** Up to this size, a full scan is as fast as asking a tracker. */
const untrackedEntriesMax = 256
export const auditIntervalMs = 60_000

export class Survey {
  readonly #options: SurveyOptions
  readonly #serially = pLimit(1)
  readonly #known = new Map<string, Known>()
  /** The scan that has not begun yet, which concurrent calls share. */
  #next: Promise<Differences> | null = null
  #bytes = 0
  /** Counts the changes of `#known`. */
  #revision = 0
  /** Paths that the next scan inspects although they raise no new event. */
  #pending = new Set<string>()
  #isExcluded: Exclusion = () => false
  #processes: Processes | null = null
  /** Undefined until one was tried for the current process. */
  #tracker: ChangeTracker | null | undefined
  /** When the last full scan with the tracker ended. Null if the next scan must be a full one. */
  #scannedAt: number | null = null
  /** When the tracker last declined to watch the idle directory. */
  #declinedAt = -Infinity
  /** Whether the last scan found more entries than a volume can have. */
  #isCrowded = false

  constructor(options: SurveyOptions) {
    this.#options = options
  }

  get revision(): number {
    return this.#revision
  }

  exclude(isExcluded: Exclusion): void {
    this.#isExcluded = isExcluded
    this.#scannedAt = null
  }

  /** Changes are tracked only while a process runs. */
  follow(processes: Processes | null): void {
    this.#tracker?.stop()
    this.#tracker = undefined
    this.#processes = processes
  }

  /** Records that a checkpoint now holds these paths. */
  accept(changes: Iterable<readonly [string, Known | null]>): void {
    for (const [path, known] of changes) {
      this.#bytes += (known?.dataBytes ?? 0) - (this.#known.get(path)?.dataBytes ?? 0)
      if (known === null) this.#known.delete(path)
      else this.#known.set(path, known)
      this.#pending.add(path)
    }
    this.#revision += 1
    this.#tracker?.wake()
  }

  /** Makes these paths count as changed. */
  distrust(paths: Iterable<string> = this.#known.keys()): void {
    this.accept(Array.from(paths, (path) => [path, { dataBytes: this.#known.get(path)?.dataBytes ?? 0, stamp: '' }]))
  }

  /** What the checkpoint would use with these changes. */
  usageWith(changes: Differences<Pick<Known, 'dataBytes'>>): Usage {
    const usage = { bytes: this.#bytes, entries: this.#known.size }
    for (const [path, now] of changes) {
      const before = this.#known.get(path)
      usage.bytes += (now?.dataBytes ?? 0) - (before?.dataBytes ?? 0)
      usage.entries += Number(now !== null) - Number(before !== undefined)
    }
    return usage
  }

  /** The part of `usageWith` that is in /tmp. */
  tmpBytesWith(changes: Differences<Pick<Known, 'dataBytes'>>): number {
    const inTmp = [...new Map([...this.#known, ...changes])].filter(([path]) => isInTmp(path))
    return inTmp.reduce((bytes, [, known]) => bytes + (known?.dataBytes ?? 0), 0)
  }

  /** Includes every change that was made before this call. */
  differences(): Promise<Differences> {
    return (this.#next ??= this.#serially(async () => {
      this.#next = null
      this.#tracker?.wake()
      for (;;) {
        const revision = this.#revision
        const differences = await this.#scan(this.#known.size > untrackedEntriesMax ? this.#track() : null)
        if (revision === this.#revision) return differences
      }
    }))
  }

  /**
   * Resolves to true if there are no differences, and `wake` will be called once before there can be any that go
   * unnoticed.
   */
  watchIdle(wake: () => void): Promise<boolean> {
    const { clock } = this.#options
    return this.#serially(async () => {
      const tracker = clock.monotonic() - this.#declinedAt < auditIntervalMs ? null : this.#track()
      if (tracker === null || tracker.hasStopped) return false
      const revision = this.#revision
      if ((await this.#scan(tracker)).size > 0 || revision !== this.#revision) return false
      if (tracker.watchIdle(this.#isExcluded, wake)) return true
      this.#declinedAt = clock.monotonic()
      return false
    })
  }

  #track(): ChangeTracker | null {
    if (this.#tracker === undefined && this.#processes !== null) {
      this.#tracker = this.#options.directory.track(this.#processes)
      this.#scannedAt = null
    }
    return this.#tracker ?? null
  }

  async #scan(tracker: ChangeTracker | null): Promise<Differences> {
    const { directory, clock } = this.#options
    if (this.#isCrowded) this.#refuseCrowd(await directory.count(this.#isExcluded))
    if (tracker === null) this.#tracker?.clear()
    const scannedAt = this.#scannedAt
    const pending = this.#pending
    // A scan that fails has used up its events.
    this.#scannedAt = null
    this.#pending = new Set()
    const suspects = (await tracker?.suspects()) ?? null
    const isNarrow = scannedAt !== null && suspects !== null && pending.size <= this.#known.size / 2
    const narrow = isNarrow ? { ...suspects, paths: new Set([...suspects.paths, ...pending]) } : null
    const scope = clock.monotonic() - (scannedAt ?? 0) < auditIntervalMs ? narrow : null
    const found = await directory.scan({ scope, tracker, isExcluded: this.#isExcluded })
    if (found === null) throw new DirectoryLost()
    const differences = this.#compare(found, scope)
    this.#refuseCrowd(this.usageWith(differences).entries)
    if (tracker !== null && scope === null && narrow !== null) await this.#audit(tracker, narrow, differences)
    else if (tracker !== null) this.#scannedAt = scope === null ? clock.monotonic() : scannedAt
    for (const path of differences.keys()) this.#pending.add(path)
    // The node makes that folder for each process, so it is a change only once the server has put something there.
    if (differences.has(tmpFolder) && !this.#known.has(tmpFolder) && !differences.keys().some(isInTmp))
      differences.delete(tmpFolder)
    return differences
  }

  /** A scan of that many entries takes seconds, so they are only counted until they fit again. */
  #refuseCrowd(entries: number): void {
    this.#isCrowded = entries > limits.entries
    if (!this.#isCrowded) return
    this.#scannedAt = null
    throw refusalOf(this.#options.name, { bytes: this.#bytes, entries }, Infinity)
  }

  #compare(found: readonly Found[], scope: Scope | null): Map<string, Found | null> {
    const differences = new Map<string, Found | null>()
    const present = new Set<string>()
    for (const entry of found) {
      present.add(entry.path)
      if (this.#known.get(entry.path)?.stamp !== entry.stamp) differences.set(entry.path, entry)
    }
    const hadChildren = [...(scope?.trees ?? [])].some((path) => this.#mayBeDirectory(path))
    const inspected = scope === null || hadChildren ? this.#known.keys() : [...scope.paths, ...scope.trees]
    for (const path of inspected)
      if (!present.has(path) && this.#known.has(path) && (scope === null || isIn(scope, path)))
        differences.set(path, null)
    return differences
  }

  #mayBeDirectory(path: string): boolean {
    return /^(?:d|$)/.test(this.#known.get(path)?.stamp ?? '-')
  }

  /**
   * Compares a full scan with what the tracker reported, and stops a tracker that missed a change. That happens if a
   * process outside the server's tree maps a file.
   */
  async #audit(tracker: ChangeTracker, before: Scope, differences: Differences): Promise<void> {
    const during = await tracker.suspects()
    if (during === null) return
    const missed = [...differences.keys()].find((path) => !isIn(before, path) && !isIn(during, path))
    if (missed !== undefined) {
      this.#options.log.warn('volume-tracking-stopped', { reason: 'a full scan found a change that raised no event' })
      tracker.stop()
    } else {
      tracker.putBack(during)
      this.#scannedAt = this.#options.clock.monotonic()
    }
  }
}

const isInTmp = (path: string): boolean => path.startsWith(`${tmpFolder}/`)

const isIn = ({ paths, trees }: Scope, path: string): boolean =>
  paths.has(path) || trees.has(path) || isBelowAny(path, trees)

/** Whether two results of `differences` describe the same directory. */
export function areSame(left: Differences, right: Differences): boolean {
  return changedBetween(left, right).length === 0
}

export function changedBetween(left: Differences, right: Differences): string[] {
  const stampIn = (side: Differences, path: string): string | null | undefined =>
    side.get(path) && side.get(path)?.stamp
  return [...new Set([...left.keys(), ...right.keys()])].filter((path) => stampIn(left, path) !== stampIn(right, path))
}
