/**
 * Plays a scenario's steps on schedule: resolves node names, changes links, signals processes, and makes nodes join,
 * leave and drain. Slow steps such as restarts and joins run alongside later ones, and `settle` waits for them. It
 * reports when the cluster is healed.
 */
import { cpSync, renameSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { waitFor } from '../../test/wait.ts'
import type { Random } from '../../src/std/random.ts'
import type { LocalCluster, LocalNode } from '../lib/local-cluster.ts'
import type { Links } from './links.ts'
import { resolveNames } from './names.ts'
import { askToDrain, askToLeave, askToReplace, askToServeAgain, makeJoinToken, untilVoter } from './operator.ts'
import { describeAction, namesOf, type Action, type Scenario, type Step, type Ways } from './scenario.ts'
import { changeLinks, setWays, unreachableFrom } from './step-links.ts'
import { drawAction } from './storm.ts'
import type { Recorder } from './timeline.ts'
import type { NodeTarget } from './types.ts'

/** How long a leaving node may take to exit. */
const leaveMs = 60_000
/** How often a live run looks for due turns of flaps and storms. */
const tickMs = 20

type Life = 'planned' | 'up' | 'paused' | 'down' | 'leaving' | 'left'
/** What a step's node must be. The other steps take any member. */
const livesFor: Partial<Record<Action['verb'], readonly Life[]>> = {
  pause: ['up'],
  kill: ['up', 'paused'],
  stop: ['up'],
  join: ['planned'],
  replace: ['down'],
  copy: ['down'],
  swap: ['down'],
}
const memberLives: readonly Life[] = ['up', 'paused', 'down', 'leaving']

type Due = {
  readonly atMs: number
  readonly line: number
  readonly text: string
  readonly run: () => Promise<void> | void
  /** Delays all later steps by the time that it takes. */
  readonly isWait?: boolean
}

export class Player {
  readonly #options: PlayerOptions
  readonly #lives = new Map<string, Life>()
  readonly #draining = new Set<string>()
  /** Ended by a step, and not started since. */
  readonly #killed = new Set<string>()
  readonly #ready = new Set<string>()
  /** Asked to start or to join, and not ready yet. */
  readonly #starting = new Set<string>()
  /** Steps in progress. */
  readonly #under = new Set<Promise<void>>()
  readonly #failures: string[] = []
  #agenda: Due[] = []
  /** Flaps and storms that have not ended. */
  #restless = 0
  #isWhole = true
  #conditions: Record<string, string> = {}

  /** The cluster's nodes run and are ready. */
  constructor(options: PlayerOptions) {
    this.#options = options
    const { cluster } = options
    for (const { id } of cluster.nodes) {
      this.#lives.set(id, 'up')
      this.#ready.add(id)
    }
    for (const { id } of cluster.joiners) this.#lives.set(id, 'planned')
    for (const node of this.#nodes()) node.onEnded((how) => this.#ended(node.id, how))
  }

  /** The steps that failed. */
  get failures(): readonly string[] {
    return this.#failures
  }

  /** The nodes that clients use. */
  targets(): NodeTarget[] {
    return this.#nodes().filter(({ id }) => this.#ready.has(id) && this.#lives.get(id) !== 'left')
  }

  /** The nodes that should be members now. */
  members(): NodeTarget[] {
    return this.#in(...memberLives)
  }

  get draining(): ReadonlySet<string> {
    return this.#draining
  }

  async play(scenario: Scenario): Promise<void> {
    let beganMs = performance.now()
    const now = (): number => performance.now() - beganMs
    this.#agenda = scenario.steps.map((step) => ({
      ...step,
      run: () => this.#step(step),
      isWait: step.action.verb === 'wait' || step.action.verb === 'stop',
    }))
    for (;;) {
      this.#agenda.sort((a, b) => a.atMs - b.atMs)
      const due = this.#agenda.shift()
      if (due === undefined) break
      await sleep(Math.max(0, due.atMs - now()))
      const runMs = performance.now()
      await this.#run(due)
      if (due.isWait === true) beganMs += performance.now() - runMs
    }
    await sleep(Math.max(0, scenario.endMs - now()))
  }

  /** Keeps the flaps and storms of `playNow` going until the input has ended. */
  async playUntil(input: Promise<void>): Promise<void> {
    const ended = new AbortController()
    const tick = async (): Promise<void> => {
      while (!ended.signal.aborted) {
        const [due] = this.#agenda.sort((a, b) => a.atMs - b.atMs)
        if (due !== undefined && due.atMs <= performance.now()) {
          this.#agenda.shift()
          await this.#run(due)
        } else await sleep(tickMs)
      }
    }
    await Promise.all([input.finally(() => ended.abort()), tick()])
    this.#endRepeats()
  }

  /** Rejects, without any effect, if the step is impossible. Here `heal` also ends flaps and storms. */
  async playNow(step: Omit<Step, 'atMs'>): Promise<void> {
    if (step.action.verb === 'heal') this.#endRepeats()
    await this.#step({ ...step, atMs: performance.now() })
    this.#check()
  }

  /** Records that a step failed, which fails the run. */
  fail(step: Pick<Step, 'line' | 'text'>, error: unknown): void {
    const problem = failure(step, error)
    this.#failures.push(problem)
    this.#options.recorder.tell({ kind: 'step-failed', problem })
  }

  /** Describes each node that a step affects now. */
  conditions(): Record<string, string> {
    const described = this.#nodes().map(({ id }) => [id, this.#conditionOf(id)] as const)
    return Object.fromEntries(described.flatMap(([id, condition]) => (condition === null ? [] : [[id, condition]])))
  }

  #conditionOf(id: string): string | null {
    const life = this.#lives.get(id)
    if (life === undefined || life === 'planned') return null
    if (life !== 'up') return life === 'left' ? 'removed' : life
    if (this.#starting.has(id)) return 'starting'
    const all = this.members().map((member) => member.id)
    const lost = unreachableFrom(this.#options.links, id, all)
    const reachesMost = lost.length * 2 < all.length
    if (!reachesMost) return `cut off from ${lost.join(', ')}`
    return this.#draining.has(id) ? 'draining' : null
  }

  async #run(due: Due): Promise<void> {
    try {
      await due.run()
    } catch (error) {
      this.fail(due, error)
    }
    this.#check()
  }

  #endRepeats(): void {
    this.#agenda = []
    this.#restless = 0
  }

  /** Heals, resumes, restarts and undrains whatever the steps left, then waits for the steps in progress. */
  async settle(): Promise<void> {
    if (!this.#options.isHealing) return
    const { links, recorder } = this.#options
    if (!links.isWhole) recorder.tell({ kind: 'step', line: 0, text: 'end', resolved: 'heal' })
    links.heal()
    for (const { id } of this.#in('paused')) await this.#resume(id)
    for (const { id } of this.#in('down')) this.#restart(id)
    for (const id of this.#draining) this.#undrain(id)
    this.#check()
    await this.stepsDone()
    this.#check()
  }

  /** Waits for the steps in progress. */
  async stepsDone(): Promise<void> {
    while (this.#under.size > 0) await Promise.all(this.#under)
  }

  /** Kills the node outside of any step. */
  async lose(id: string): Promise<void> {
    await this.#node(id).kill('SIGKILL')
    this.#lives.set(id, 'down')
    this.#check()
  }

  /** From now on, exits are expected. */
  stopping(): void {
    for (const node of this.#nodes()) node.onEnded((how) => this.#tellProcess(node.id, 'ended', { how }))
  }

  async #step({ line, text, atMs, action }: Step): Promise<void> {
    if (!this.#options.isHealing && ['heal', 'resume', 'restart', 'undrain'].includes(action.verb)) return
    const resolved = await resolveNames(action, { members: this.members(), running: this.#in('up') })
    for (const id of namesOf(resolved)) this.#requirePossible(resolved.verb, id)
    this.#options.recorder.tell({ kind: 'step', line, text, resolved: describeAction(resolved) })
    await this.#perform(resolved, { line, text, atMs })
  }

  #requirePossible(verb: Action['verb'], id: string): void {
    const life = this.#lives.get(id)
    const isJoining = life === 'planned' && this.#starting.has(id)
    if (isJoining && verb === 'join') throw new Error(`${id} is already joining`)
    const allowed = livesFor[verb] ?? (isJoining ? ['planned'] : [...memberLives, 'left'])
    if (life !== undefined && allowed.includes(life)) return
    const others = this.#in(...(livesFor[verb] ?? memberLives)).map((node) => node.id)
    const state = life === undefined || life === 'planned' || life === 'left' ? 'not a member' : life
    throw new Error(`${id} is ${state}; "${verb}" can take ${others.join(', ') || 'no node now'}`)
  }

  async #perform(action: Action, at: Omit<Step, 'action'>): Promise<void> {
    switch (action.verb) {
      case 'pause':
        return this.#signal(action.node, { to: 'paused', signal: 'SIGSTOP' })
      case 'kill':
        return this.#signal(action.node, { to: 'down', signal: 'SIGKILL' })
      case 'stop':
        return this.#signal(action.node, { to: 'down', signal: 'SIGTERM' })
      case 'resume':
        for (const { id } of this.#in('paused')) if (action.node === null || action.node === id) await this.#resume(id)
        return
      case 'restart':
        for (const { id } of this.#in('down')) if (action.node === null || action.node === id) this.#restart(id)
        return
      case 'join':
        return this.#track(at, this.#join(action.node))
      case 'leave':
        return this.#track(at, this.#leave(action.node))
      case 'replace':
        return this.#track(at, this.#replace(action.node))
      case 'copy':
        return this.#copy(action.node)
      case 'swap':
        return this.#swap(action.node)
      case 'drain':
        this.#draining.add(action.node)
        return this.#track(at, askToDrain(this.#in('up'), action.node))
      case 'undrain':
        for (const id of this.#draining) if (action.node === null || action.node === id) this.#undrain(id)
        return
      case 'flap':
        return this.#flap(action, at)
      case 'storm':
        return this.#storm(action, at)
      case 'wait':
        return this.stepsDone()
      case 'isolate':
      case 'split':
      case 'cut':
      case 'bridge':
      case 'ring':
      case 'delay':
      case 'loss':
      case 'bandwidth':
      case 'heal':
        return changeLinks(
          this.#options.links,
          action,
          this.members().map(({ id }) => id),
        )
    }
  }

  async #signal(id: string, how: { to: Life; signal: NodeJS.Signals }): Promise<void> {
    this.#lives.set(id, how.to)
    if (how.to === 'down') this.#killed.add(id)
    const signalled = this.#node(id).kill(how.signal)
    this.#check()
    await signalled
    if (how.to === 'paused') this.#tellProcess(id, 'paused')
  }

  async #resume(id: string): Promise<void> {
    this.#lives.set(id, 'up')
    await this.#node(id).kill('SIGCONT')
    this.#tellProcess(id, 'resumed')
  }

  #restart(id: string): void {
    this.#lives.set(id, 'up')
    this.#track(
      { line: 0, text: `restart ${id}` },
      this.#start(id, () => this.#node(id).restart()),
    )
  }

  async #join(id: string): Promise<void> {
    this.#starting.add(id)
    const token = await makeJoinToken(this.#in('up')).finally(() => this.#starting.delete(id))
    await this.#start(id, () => this.#node(id).join(token))
  }

  async #replace(id: string): Promise<void> {
    const node = this.#node(id)
    await askToReplace(this.#in('up'), id)
    renameSync(node.dataDir, `${node.dataDir}.other`)
    await this.#start(id, () => node.restart())
    await untilVoter(this.#in('up'), id)
  }

  #copy(id: string): void {
    const { dataDir } = this.#node(id)
    cpSync(dataDir, `${dataDir}.other`, { recursive: true })
  }

  #swap(id: string): void {
    const { dataDir } = this.#node(id)
    renameSync(`${dataDir}.other`, `${dataDir}.next`)
    renameSync(dataDir, `${dataDir}.other`)
    renameSync(`${dataDir}.next`, dataDir)
  }

  async #start(id: string, start: () => Promise<void>): Promise<void> {
    this.#starting.add(id)
    await this.#options.links.setRunning(id, true)
    this.#killed.delete(id)
    this.#lives.set(id, 'up')
    this.#tellProcess(id, 'started')
    this.#check()
    try {
      await start()
    } catch (error) {
      // A step killed it before it was ready, and another will restart it.
      if (this.#killed.has(id)) return
      throw error
    }
    this.#starting.delete(id)
    this.#tellProcess(id, 'ready')
    if (this.#ready.has(id)) return
    this.#ready.add(id)
    this.#options.recorder.follow(this.#node(id))
  }

  #undrain(id: string): void {
    this.#draining.delete(id)
    this.#track({ line: 0, text: `undrain ${id}` }, askToServeAgain(this.#in('up'), id))
  }

  async #leave(id: string): Promise<void> {
    this.#lives.set(id, 'leaving')
    await Promise.all([askToLeave(this.#in('up', 'leaving'), id), this.#untilEnded(id)])
  }

  async #untilEnded(id: string): Promise<void> {
    await waitFor(`${id} to end after it was asked to leave`, () => this.#lives.get(id) !== 'leaving', leaveMs)
  }

  #flap({ ways, everyMs, forMs }: { ways: Ways; everyMs: number; forMs: number }, at: Omit<Step, 'action'>): void {
    const set = (isCut: boolean): void => setWays(this.#options.links, ways, { isCut })
    this.#repeat(
      { everyMs, forMs, at },
      (time) => set(time % 2 === 0),
      () => set(false),
    )
  }

  #storm({ everyMs, forMs }: { everyMs: number; forMs: number }, at: Omit<Step, 'action'>): void {
    const { random, recorder, links } = this.#options
    const draw = async (): Promise<void> => {
      const action = drawAction(random, {
        up: this.#in('up').map(({ id }) => id),
        paused: this.#in('paused').map(({ id }) => id),
        down: this.#in('down').map(({ id }) => id),
        isWhole: links.isWhole,
      })
      recorder.tell({ kind: 'step', line: at.line, text: 'storm', resolved: describeAction(action) })
      await this.#perform(action, at)
    }
    this.#repeat({ everyMs, forMs, at }, draw, () => undefined)
  }

  #repeat(
    pace: { everyMs: number; forMs: number; at: Omit<Step, 'action'> },
    each: (time: number) => Promise<void> | void,
    last: () => void,
  ): void {
    const { everyMs, forMs, at } = pace
    this.#restless += 1
    const times = Math.ceil(forMs / everyMs)
    for (let time = 0; time < times; time += 1)
      this.#agenda.push({ ...at, atMs: at.atMs + time * everyMs, run: () => each(time) })
    const run = (): void => {
      this.#restless -= 1
      last()
    }
    this.#agenda.push({ ...at, atMs: at.atMs + forMs, run })
  }

  #track(at: Pick<Step, 'line' | 'text'>, work: Promise<void>): void {
    const tracked = work
      .catch((error: unknown) => this.fail(at, error))
      .finally(() => {
        this.#under.delete(tracked)
        this.#check()
      })
    this.#under.add(tracked)
  }

  #ended(id: string, how: string): void {
    const life = this.#lives.get(id)
    const isExpected = life === 'down' || (life === 'leaving' && how === '0')
    this.#tellProcess(id, 'ended', { how, isExpected })
    this.#lives.set(id, life === 'leaving' ? 'left' : 'down')
    void this.#options.links.setRunning(id, false)
    this.#check()
  }

  #tellProcess(
    node: string,
    what: 'started' | 'ready' | 'paused' | 'resumed' | 'ended',
    { how = null, isExpected = true }: { how?: string | null; isExpected?: boolean } = {},
  ): void {
    this.#options.recorder.tell({ kind: 'process', node, what, how, isExpected })
  }

  /** Records changes of the faults, and reports whether the cluster has become healed or faulty. */
  #check(): void {
    const isWhole =
      this.#options.links.isWhole &&
      this.#restless === 0 &&
      this.#under.size === 0 &&
      this.#draining.size === 0 &&
      this.#in('paused', 'down', 'leaving').length === 0
    const conditions = this.conditions()
    if (isWhole !== this.#isWhole || !isDeepStrictEqual(conditions, this.#conditions))
      this.#options.recorder.tell({ kind: 'faults', isWhole, conditions })
    this.#conditions = conditions
    if (isWhole === this.#isWhole) return
    this.#isWhole = isWhole
    this.#options.whole(isWhole)
  }

  #in(...lives: readonly Life[]): LocalNode[] {
    return this.#nodes().filter(({ id }) => lives.includes(this.#lives.get(id) ?? 'left'))
  }

  #nodes(): LocalNode[] {
    return [...this.#options.cluster.nodes, ...this.#options.cluster.joiners]
  }

  #node(id: string): LocalNode {
    const node = this.#nodes().find((each) => each.id === id)
    if (node === undefined) throw new Error(`there is no node ${id}`)
    return node
  }
}

export type PlayerOptions = {
  readonly cluster: LocalCluster
  readonly links: Links
  readonly recorder: Recorder
  readonly random: Random
  /** If false, faults are never healed. */
  readonly isHealing: boolean
  /** Called when the cluster becomes healed or faulty. */
  readonly whole: (isWhole: boolean) => void
}

function failure({ line, text }: Pick<Step, 'line' | 'text'>, error: unknown): string {
  const where = line === 0 ? text : `line ${line}, ${text}`
  return `${where}: ${error instanceof Error ? error.message : String(error)}`
}
