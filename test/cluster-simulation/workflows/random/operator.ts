/** A person who starts and tends runs through the public operations, and notes what they have agreed to. */
import { runningMachines } from '../../world/cluster.ts'
import { inputsFor, namesIn } from './definitions.ts'
import { itemsMax } from './zones.ts'

/** From `at` on, the writes of a step in one root run, or those below a path in any run, may be repeated. */
export type Consent = { readonly at: number; readonly root?: string; readonly step?: string; readonly path?: string }

const secret = 'the-secret-of-the-webhook'
const isOpen = ({ finishedAt }): boolean => finishedAt === undefined
const isRoot = ({ parent }): boolean => parent === undefined

/** The tasks that a run's view shows, each with the kind of its step. */
export function tasksIn(run) {
  return Object.values(run?.steps ?? {}).flatMap((step) =>
    (step.items ?? [step])
      .flatMap((task) => [task, task.compensation ?? []].flat())
      .map((task) => ({ ...task, kind: step.kind })),
  )
}

/** Every list counts from 0, so an item equals its index. A model's call has the path of its step. */
export const pathOf = (run, task: string): string => run.inputs.at + task.replace(/:compensate$|\.call\[\d+\]$/, '')

/** What the operator does at random, by the operation that it exercises. */
export const commands: Record<string, (operator: Operator) => Promise<unknown>> = {
  'workflow.run': (operator) => operator.ask('workflow.run', { name: 'main', inputs: operator.nextInputs() }),
  'tool.call': async (operator) => void operator.ask('tool.call', { name: 'main', arguments: operator.nextInputs() }),
  'webhook.receive': (operator) => operator.deliver(),
  'workflow.webhook-secret': (operator) => operator.ask('workflow.webhook-secret', { name: 'main', secret }),
  'workflow.pause': (operator) => operator.ask('workflow.pause', { name: 'main' }),
  'workflow.resume': (operator) => operator.ask('workflow.resume', { name: 'main' }),
  'workflow.apply': (operator) => operator.edit(),
  'workflow.rollback': (operator) => operator.ask('workflow.rollback', { name: 'main' }),
  'workflow.forget': (operator) => operator.settleKeys(),
  'server.update': (operator) => operator.unmask(),
  'run.pause': (operator) => operator.control('run.pause', isOpen),
  'run.resume': (operator) => operator.control('run.resume', ({ status }) => status === 'paused'),
  'run.cancel': (operator) => operator.control('run.cancel', isOpen),
  'run.terminate': (operator) => operator.control('run.terminate', (run) => isRoot(run) && run.status !== 'succeeded'),
  'run.delete': (operator) => operator.delete(),
  'run.retry': (operator) => operator.retry(),
  'run.resolve': (operator) => operator.resolve(),
  'run.signal': (operator) => operator.answer('run.signal', 'signal'),
  'run.approve': (operator) => operator.answer('run.approve', 'approval'),
  'run.reject': (operator) => operator.answer('run.reject', 'approval'),
  'approval.approve': (operator) => operator.decide('approval.approve'),
  'approval.reject': (operator) => operator.decide('approval.reject'),
}

export class Operator {
  readonly ids = [0, 1]
  readonly consents: Consent[] = []
  readonly retries: { at: number; root: string }[] = []
  /** The paths of the failed keys that were accepted or forgotten, or freed with a warning. */
  readonly settled: string[] = []
  readonly warnings = new Set<string>()
  /** The latest view of each run, and all views that were seen. */
  readonly runs = new Map()
  readonly seen = []
  readonly #world

  constructor(world) {
    this.#world = world
  }

  get #now(): number {
    return this.#world.time.elapsed
  }

  /** Null if the operation fails or its node does not answer. It may still take effect. */
  async ask(name: string, input: object, who = 'admin') {
    const { cluster, choices, time, note, principals } = this.#world
    const node = choices.pick(runningMachines(cluster.cluster))
    if (node === undefined) return null
    const asked = cluster.invoke(name, input, { node, principal: principals[who] }).catch((error) => {
      if (error.code === undefined || error.code === 'internal') cluster.cluster.violate('workflow', error.stack)
      return null
    })
    const answer = await Promise.race([asked, time.sleep(3000).then(() => null)])
    if (name in commands && !input.dryRun)
      note(
        answer === null ? `failed ${name}` : name,
        JSON.stringify({ id: answer?.id, ...input, definition: undefined }),
      )
    return answer
  }

  async list(isWanted = (_run) => true) {
    const runs = []
    let after
    do {
      const page = await this.ask('run.list', { limit: 500, after })
      runs.push(...(page?.runs ?? []))
      after = page?.next ?? undefined
    } while (after !== undefined)
    return runs.filter(isWanted)
  }

  async look(isWanted?) {
    const shown = await Promise.all((await this.list(isWanted)).map(({ id }) => this.ask('run.show', { id })))
    const runs = shown.filter((run) => run !== null)
    for (const run of runs) this.runs.set(run.id, run)
    this.seen.push(...runs)
    return runs
  }

  nextInputs(): object {
    const { chance } = this.#world.choices
    if (this.ids.length < itemsMax && chance(60)) this.ids.push(this.ids.length)
    return inputsFor([...this.ids], chance(30))
  }

  async deliver(): Promise<void> {
    const { cluster, note, isCalm } = this.#world
    if (!isCalm()) return
    const { status } = await cluster.cluster.send(secret, 'POST /hooks/main', this.nextInputs())
    if (status === 202) note('webhook.receive')
  }

  /** Changes the arguments of one call, so that a retry on the latest version finds it outdated. */
  async edit(): Promise<void> {
    const { definitions, choices } = this.#world
    const step = choices.pick([...definitions.steps.values()].filter(({ source }) => source.arguments?.body))
    if (step !== undefined) step.source.arguments.body.editedAt = this.#now
    for (const [name, definition] of Object.entries(definitions.workflows))
      await this.ask('workflow.apply', { name, definition: JSON.stringify(definition) })
  }

  /** Makes the zone of one server public, or those of all. */
  async unmask({ all = false } = {}): Promise<void> {
    const { definitions, choices } = this.#world
    const { servers, unmasking } = definitions.zones
    for (const name of servers) if (all || choices.chance(30)) await this.ask('server.update', unmasking(name))
  }

  async control(operation: string, isWanted): Promise<void> {
    const run = this.#world.choices.pick(await this.list(isWanted))
    if (run !== undefined) await this.ask(operation, { id: run.id })
  }

  async delete(): Promise<void> {
    if (!this.#world.isCalm()) return
    const run = (await this.look()).find((each) => isRoot(each) && !isOpen(each))
    if (run !== undefined) await this.ask('run.delete', { id: run.id })
  }

  /** Agrees only to the repetitions that the dry run names. */
  async retry(): Promise<void> {
    const { choices, isCalm } = this.#world
    if (!isCalm()) return
    const run = choices.pick(
      (await this.look()).filter((each) => isRoot(each) && /failed|compensated/.test(each.status)),
    )
    if (run === undefined) return
    const request = { id: run.id, ...choices.some({ version: 'latest' }, 70) }
    const preview = async () => (await this.ask('run.retry', { ...request, dryRun: true }))?.repeats
    if (choices.chance(50)) request.keep = (await preview())?.filter(({ canKeep }) => canKeep).map(({ step }) => step)
    const repeats = await preview()
    if (repeats === undefined) return
    this.retries.push({ at: this.#now, root: run.id })
    for (const { step } of repeats) this.consents.push({ at: this.#now, root: run.id, step: namesIn(step).at(-1) })
    const warnings = (await this.ask('run.retry', { ...request, confirm: repeats.length > 0 }))?.warnings ?? []
    const passed = /undone items again \((.*?)\)/.exec(warnings.join())?.[1].split(', ') ?? []
    for (const [task, id] of passed.map((item) => item.split(' of run ')))
      this.settled.push(pathOf(id === undefined ? run : this.runs.get(id), task))
  }

  /** Checks at the server what became of each call. That is reliable only while no call is stuck on its way. */
  async resolve(): Promise<void> {
    const { servers, choices, isCalm } = this.#world
    if (!isCalm()) return
    for (const run of await this.look(({ status }) => status === 'paused'))
      for (const { key } of tasksIn(run).filter(({ status }) => status === 'unknown')) {
        const path = pathOf(run, key)
        const last = servers.ledger.findLast((each) => each.run === run.id && each.path === path && each.isApplied)
        const hasRun = last?.isUndo === key.endsWith(':compensate')
        const outcome = hasRun ? 'succeeded' : choices.pick(['retry', 'failed'])
        await this.ask('run.resolve', { id: run.id, step: key, outcome })
      }
  }

  async answer(operation: string, kind: string): Promise<void> {
    for (const run of await this.look((each) => isOpen(each) && each.status !== 'queued'))
      for (const { key } of tasksIn(run).filter((task) => task.kind === kind && task.status === 'waiting'))
        await this.ask(operation, { id: run.id, step: key }, 'ana')
  }

  async decide(operation: string): Promise<void> {
    const { approvals = [] } = (await this.ask('approval.list', { status: 'pending' })) ?? {}
    for (const { id } of approvals) await this.ask(operation, { id }, 'ana')
  }

  async failedKeys() {
    const keys = []
    for (const name of Object.keys(this.#world.definitions.workflows))
      for (const key of (await this.ask('workflow.memory', { name }))?.failed ?? []) keys.push({ ...key, name })
    await this.look()
    return keys.map((key) => ({ ...key, path: pathOf(this.runs.get(key.run), key.task) }))
  }

  async settleKeys(): Promise<void> {
    const { choices, definitions, isCalm } = this.#world
    const key = isCalm() ? choices.pick(await this.failedKeys()) : undefined
    if (key === undefined) return
    const accept = choices.chance(50)
    this.settled.push(key.path)
    if (!accept) this.consents.push({ at: this.#now, path: key.path })
    for (const text of definitions.keysOf(key.path))
      await this.ask('workflow.forget', { name: key.name, key: text, run: key.run, accept })
  }

  /** Gives every run what it waits for. Returns those that do not end. */
  async finishRuns() {
    const { time, definitions } = this.#world
    const hasSignals = [...definitions.steps.values()].some(({ source }) => source.signal)
    for (let round = 0; round < 600; round++) {
      const open = await this.list(isOpen)
      if (open.length === 0) return []
      await this.resolve()
      for (const { id, status } of open) if (status === 'paused') await this.ask('run.resume', { id })
      if (hasSignals) await this.answer('run.signal', 'signal')
      await this.decide('approval.approve')
      await time.sleep(1000)
    }
    return this.look(isOpen)
  }
}
