/**
 * Usage: who has called what, in daily sums.
 *
 * The node that receives a call counts it (counting.ts), in memory. It saves the day a few seconds later (files.ts), so
 * a call waits for neither the disk nor Raft. A query asks every member for its share (handlers.ts). The sums are not
 * replicated. Raft only records, once a day, that a disk holds some (state.ts), so that an answer can say whose share
 * is lost.
 *
 * A failing disk never stops the node: the sums stay in memory until it recovers.
 */
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import { ShareBuilder, type Origin, type Query, type Share } from './core/share.ts'
import { dayOf, DaySums, keptDays, omitted, type Sums } from './core/sums.ts'
import type { UsageFiles } from './files.ts'
import { diskKey, type usageState } from './state.ts'

export type UsageStoreOptions = LoopPorts & {
  readonly node: string
  readonly files: UsageFiles
  readonly state: ModuleHandle<typeof usageState>
  /** Whether the node has run on this disk before. */
  readonly hadState: boolean
  /** The last free space belongs to the Raft log. */
  readonly isDiskFull: () => boolean
  /** Old days are condensed while the folder is larger. */
  readonly bytesMax?: number
}

/** Until it is loaded, `sums` lacks what the day's file holds. */
type OpenDay = { readonly sums: DaySums; isLoaded: boolean; isSaved: boolean }

const folderBytesMax = 18 * 2 ** 20
/** These are never condensed to free space. */
const detailedDays = 31
/** A save costs time for each cell, so a large day waits a millisecond for each, within these bounds. */
const saveDelayMs = { min: 2000, max: 30_000 }

export class UsageStore {
  readonly #options: UsageStoreOptions
  readonly #open = new Map<number, OpenDay>()
  readonly #saves: ReconcileLoop
  readonly #notes: ReconcileLoop
  readonly #fresh: Origin
  #origin: Origin | null = null
  /** The first and the last day with a file. */
  #span: { readonly firstDay: number; readonly lastDay: number } | null = null
  #queue: Promise<unknown> = Promise.resolve()
  #tidiedOn = 0
  #condensedUpTo = 0
  #isFailing = false

  constructor(options: UsageStoreOptions) {
    this.#options = options
    this.#fresh = { createdAt: Math.floor(options.clock.now()), isLate: options.hadState }
    this.#saves = new ReconcileLoop(() => this.save(), options)
    this.#notes = new ReconcileLoop(() => this.#note(), options)
    // A restore may drop the note of this disk.
    options.state.watch(() => this.#notes.runNow())
    this.#saves.runNow()
  }

  add(user: string, target: string, sums: Readonly<Sums>): void {
    const today = dayOf(this.#options.clock.now())
    let day = this.#open.get(today)
    if (day === undefined) this.#open.set(today, (day = { sums: new DaySums(), isLoaded: false, isSaved: true }))
    day.sums.add(user, target, sums)
    if (!day.isSaved) return
    day.isSaved = false
    // The first call of a day is saved at once, so that the cluster knows of this share if the disk is lost.
    this.#saves.trigger(day.isLoaded ? Math.min(saveDelayMs.max, Math.max(saveDelayMs.min, day.sums.size)) : 0)
  }

  /** Never rejects. A save that fails is repeated. */
  save(): Promise<void> {
    const { isDiskFull, log } = this.#options
    return this.#inTurn(async () => {
      try {
        if (isDiskFull()) return this.#saves.trigger(saveDelayMs.min)
        await this.#save()
        this.#isFailing = false
      } catch (error) {
        if (!this.#isFailing) log.warn('usage-storage-failed', { error })
        this.#isFailing = true
        this.#saves.trigger(saveDelayMs.min)
      }
    })
  }

  share(query: Query): Promise<Share> {
    const { files } = this.#options
    const isWanted = (day: number): boolean => day >= query.firstDay && day <= query.lastDay
    return this.#inTurn(async () => {
      const builder = new ShareBuilder(query)
      let isWhole = true
      try {
        for (const day of (await files.days()).filter(isWanted))
          if (!this.#open.get(day)?.isLoaded && !(await files.visit(day, builder.visitorOf(day)))) isWhole = false
        if ((await files.days('damaged')).some(isWanted)) isWhole = false
      } catch {
        isWhole = false
      }
      for (const [day, { sums }] of this.#open) if (isWanted(day)) sums.visit(builder.visitorOf(day))
      return { ...builder.finish(), origin: this.#origin, isWhole }
    })
  }

  async stop(): Promise<void> {
    this.#saves.stop()
    this.#notes.stop()
    await this.save()
  }

  async #save(): Promise<void> {
    const { files, clock } = this.#options
    const today = dayOf(clock.now())
    this.#origin ??= await files.origin(this.#fresh)
    for (const [day, open] of this.#open) {
      if (!open.isLoaded) await this.#load(day, open)
      if (!open.isSaved) await this.#saveDay(day, open)
      if (open.isSaved && day !== today) this.#open.delete(day)
    }
    if (this.#tidiedOn !== today) await this.#tidy(today)
    this.#tidiedOn = today
    const days = await files.days()
    this.#span = days.length === 0 ? null : { firstDay: Math.min(...days), lastDay: Math.max(...days) }
    this.#notes.runNow()
  }

  async #load(day: number, open: OpenDay): Promise<void> {
    const { files, log } = this.#options
    const isStored = (await files.days()).includes(day)
    if (isStored && !(await files.visit(day, (...cell) => open.sums.put(...cell)))) {
      log.warn('usage-day-damaged', { day })
      await files.setAside(day)
    }
    open.isLoaded = true
  }

  async #saveDay(day: number, open: OpenDay): Promise<void> {
    // A call that ends during the write makes the day unsaved again.
    open.isSaved = true
    await this.#options.files.save(day, open.sums).catch((error: unknown) => {
      open.isSaved = false
      throw error
    })
  }

  async #tidy(today: number): Promise<void> {
    const { files, bytesMax = folderBytesMax } = this.#options
    await files.removeBefore(today - keptDays + 1)
    let excess = (await files.bytes()) - bytesMax
    for (const day of await files.days()) {
      if (excess <= 0 || day > today - detailedDays) return
      if (day > this.#condensedUpTo) excess -= await this.#condense(day)
      this.#condensedUpTo = Math.max(this.#condensedUpTo, day)
    }
  }

  /** Returns the bytes that it has freed. */
  async #condense(day: number): Promise<number> {
    const { files } = this.#options
    let pairs = 0
    await files.visit(day, (user, target) => (pairs += user !== omitted && target !== omitted ? 1 : 0))
    const sums = new DaySums()
    if (pairs === 0 || !(await files.visit(day, (...cell) => sums.addCondensed(...cell)))) return 0
    const before = await files.bytes(day)
    await files.save(day, sums, before)
    return before - (await files.bytes(day))
  }

  async #note(): Promise<void> {
    const { node, state } = this.#options
    if (this.#origin === null || this.#span === null) return
    const disk = { node, createdAt: this.#origin.createdAt, ...this.#span }
    const known = state.tables.disks.get(diskKey(disk))
    if (known === undefined || known.firstDay > disk.firstDay || known.lastDay < disk.lastDay)
      await state.propose('note', disk)
  }

  /** A query that overlapped a save could see a day twice or not at all. */
  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const done = this.#queue.then(work)
    this.#queue = done.catch(() => undefined)
    return done
  }
}
