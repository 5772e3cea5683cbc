/**
 * Drives one run for `workflow test`. The engine and the state machine are those of a node, and only the driver
 * differs: an update is applied at once, an effect is answered from the test's script, and the clock jumps to the next
 * event. It does no I/O and reads no real clock, so a test always takes the same course.
 */
import { ValueError } from '../../../expressions/budget.ts'
import type { NodeId } from '../../../model/ids.ts'
import { ModuleStore } from '../../../state/machine/module-store.ts'
import type { InputOf } from '../../../state/machine/module.ts'
import { stringifyExact } from '../../../std/json/exact-json.ts'
import { RunEngine } from '../core/engine.ts'
import { unconfirmed } from '../core/model-answer.ts'
import type { TurnInput } from '../core/model-task.ts'
import type { AttemptOutcome, Effect, EnginePorts, StepCall } from '../core/ports.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { signalTarget } from '../definition/signal-target.ts'
import { filePrefix } from '../runtime/files/file-blobs.ts'
import { workflowState } from '../state/module.ts'
import { isFinished, tasksOf, type Run, type RunSpec, type RunUpdate } from '../state/records.ts'
import { enclosingOf, parseTaskKey } from '../base/task-key.ts'
import type { RunSnapshot } from '../views/run.ts'
import { waitsForInput } from '../definition/step.ts'
import { actionOf, addressOf } from './addresses.ts'
import type { GivenResult, WorkflowTest } from './format.ts'
import { memoryValues } from './memory-values.ts'
import { attemptOutcome, childOutcome, decisionOf } from './outcomes.ts'
import { Script, TestAborted } from './script.ts'
import { testMemory } from './test-memory.ts'

type Commands = typeof workflowState.commands

const owner = { node: 'test' as NodeId, generation: 1 }
const defaultStart = Date.UTC(2026, 0, 1)

export class TestRun {
  readonly script: Script
  readonly values = memoryValues()
  readonly #workflow: CompiledWorkflow
  readonly #spec: RunSpec
  readonly #store = new ModuleStore([workflowState])
  readonly #tables = this.#store.tables(workflowState)
  readonly #engine: RunEngine
  /** By time, and then in the order in which they were added. */
  readonly #events: { readonly at: number; readonly fire: () => void }[] = []
  readonly #timers = new Map<string, number>()
  /** The approvals and signals that have asked the script. */
  readonly #asked = new Set<string>()
  /** The latest poll of each task, whose files a further attempt collects. */
  readonly #polls = new Map<string, AttemptOutcome>()
  readonly #lastReplies = new Map<string, GivenResult>()
  /** The task of each child run, and for an unfinished child, the function that ends it. */
  readonly #children = new Map<string, { readonly task: string; readonly end?: (given: GivenResult) => void }>()
  #childCount = 0
  #index = 0
  #now: number

  constructor(workflow: CompiledWorkflow, test: WorkflowTest, inputs: unknown) {
    const { name } = workflow.definition
    const { now = defaultStart, runId: id = 'test', scheduledAt, cancelAfterMs } = test
    this.script = new Script(test)
    this.#workflow = workflow
    this.#now = now
    this.#spec = {
      id,
      workflow: name,
      version: 1,
      digest: name,
      requirements: [],
      inputs: this.values.store(inputs),
      context: { principal: null },
      createdAt: now,
      memory: workflow.memory ?? undefined,
      concurrency: workflow.remember === null ? undefined : { group: name, max: 1 },
      isReversible: workflow.isReversible,
      refusesNull: true,
      finallySteps: [...workflow.edges.finally.keys()],
      ...(scheduledAt !== undefined && { scheduledAt }),
    }
    const stored = { name, digest: name, description: '', steps: workflow.steps.size, concurrencyMax: 1, expose: false }
    this.#apply('define', { workflow: stored, text: '', scheduledBy: null })
    this.#apply('start', { spec: this.#spec, owner })
    this.#engine = new RunEngine({
      spec: this.#spec,
      run: this.#run,
      tasks: new Map(),
      workflow,
      ports: this.#ports(test),
      now,
    })
    // Half a millisecond puts it after everything else that happens at that time.
    if (cancelAfterMs !== undefined)
      this.#after(cancelAfterMs + 0.5, () => this.#apply('request', { run: id, request: { kind: 'cancel' } }))
  }

  /** Returns when the run has ended, or waits for something that the test does not give. Throws TestAborted. */
  drive(): RunSnapshot {
    while (!isFinished(this.#run)) {
      if (this.#engine.hasWork(this.#run)) {
        this.#turn()
        continue
      }
      const event = this.#events.shift()
      if (event === undefined) break
      this.#now = Math.floor(event.at)
      event.fire()
    }
    return { spec: this.#spec, run: this.#run, workflow: this.#workflow, tasks: tasksOf(this.#tables, this.#spec.id) }
  }

  get #run(): Run {
    return this.#tables.runs.get(this.#spec.id) as Run
  }

  #apply<Name extends keyof Commands>(name: Name, input: InputOf<Commands[Name]>): void {
    const command = { kind: 'module', module: workflowState.name, name, input: JSON.stringify(input) } as const
    this.#store.apply(command, { index: ++this.#index, time: this.#now })
  }

  #after(ms: number, fire: () => void): void {
    const at = this.#now + ms
    this.#events.splice(this.#events.findLastIndex((event) => event.at <= at) + 1, 0, { at, fire })
  }

  #ports(test: WorkflowTest): EnginePorts {
    const signalUrl = (step: string): string => {
      signalTarget(this.#workflow, step)
      return `https://quorate.invalid/v1/signals/${this.#spec.id}/${encodeURIComponent(step)}/token`
    }
    return {
      ...this.values,
      memory: testMemory(test, this.#tables),
      host: { now: () => this.#now, reveal: (excerpt) => excerpt, signalUrl },
      route: () => ({ kind: 'node', target: owner }),
      isIdempotent: () => false,
      prepareChild: (workflow) => ({ spec: { ...this.#spec, id: `child-${++this.#childCount}`, workflow }, owner }),
      reopenChild: (_, kind) => ({ kind }),
      needsRollback: (child) => {
        const { task = '' } = this.#children.get(child) ?? {}
        const { status, error } = this.#tables.tasks.get(`${this.#spec.id}/${task}`) ?? {}
        // A child that failed has rolled itself back, unless that failed too.
        const hasEffects = status === 'succeeded' || error?.code === 'child-compensation-failed'
        return hasEffects && this.script.has(`${task}:compensate`)
      },
    }
  }

  #turn(): void {
    const { update, effects } = this.#engine.turn(this.#now, this.#run)
    // The script stands in for child runs, so the state starts none.
    if (update !== null) this.#apply('update', [{ ...update, children: [] }])
    for (const effect of effects) this.#perform(effect)
    if (update === null) return
    this.#stopChildren(update)
    for (const [task, { status }] of update.tasks) if (status === 'waiting') this.#decide(task)
  }

  #perform(effect: Effect): void {
    const { task } = effect
    if (effect.kind === 'child') this.#runChild(task, effect.run)
    else if (effect.kind === 'attempt') {
      if (effect.call !== null) this.#call(task, effect.attempt.id, effect.call)
    } else if (this.#timers.get(task) !== effect.at) {
      this.#timers.set(task, effect.at)
      this.#after(effect.at - this.#now, () => this.#engine.push({ kind: 'timer', task }))
    }
  }

  #call(task: string, id: string, call: StepCall): void {
    const report = (outcome: AttemptOutcome): void => this.#engine.push({ kind: 'attempt', task, id, outcome })
    const collected = call.files?.isCollecting && this.#polls.get(task)
    if (collected) return report(collected)
    const input = this.#inputOf(call.model === undefined ? task : enclosingOf(task))
    const given = call.model === undefined ? this.#resultFor(task, input) : this.#replyFor(task, input)
    const outcome = attemptOutcome(given, call, { filePrefix: filePrefix(this.#spec.id, task), input }, this.values)
    if (call.isPolled) this.#polls.set(task, outcome)
    this.#after('ms' in outcome ? outcome.ms : 0, () => report(outcome))
  }

  /** A model that is asked to confirm its value repeats its reply, unless the test gives another. */
  #replyFor(turn: string, input: unknown): GivenResult {
    const step = enclosingOf(turn)
    const { correction } = this.#inputOf(turn) as TurnInput
    const last = this.#lastReplies.get(step)
    if (last !== undefined && correction === unconfirmed && !this.script.listsMoreFor(step))
      return { ...last, afterMs: 0 }
    const given = this.#resultFor(turn, input)
    this.#lastReplies.set(step, given)
    return given
  }

  #runChild(task: string, child: string): void {
    const end = (given: GivenResult): void => {
      if (this.#children.get(child)?.end !== end) return
      this.#children.set(child, { task })
      this.#engine.push({ kind: 'child', task, outcome: childOutcome(given, parseTaskKey(task).isCompensation) })
    }
    const given = this.#resultFor(task, this.#inputOf(task))
    this.#children.set(child, { task, end })
    this.#after(given.afterMs ?? 0, () => end(given))
  }

  #stopChildren({ children }: RunUpdate): void {
    for (const action of children) {
      if ('spec' in action || !['cancel', 'abort'].includes(action.request.kind)) continue
      const code = action.request.kind === 'cancel' ? 'child-cancelled' : 'child-failed'
      this.#children.get(action.run)?.end?.({ error: { code, message: 'the parent run stopped it' } })
    }
  }

  /** Without a result, an approval or a signal waits, which is how a test reaches its timeout. */
  #decide(task: string): void {
    const action = actionOf(this.#workflow, task)
    if (action === undefined || !waitsForInput(action) || this.#asked.has(task)) return
    this.#asked.add(task)
    const given = this.script.take(task, this.#inputOf(task))
    if (given === undefined) return
    try {
      const request = decisionOf(given, task, action, this.values)
      this.#after(given.afterMs ?? 0, () => this.#apply('request', { run: this.#spec.id, request }))
    } catch (error) {
      throw error instanceof ValueError ? new TestAborted(`step ${task} refuses its result: ${error.message}`) : error
    }
  }

  #inputOf(task: string): unknown {
    return this.values.read(this.#tables.tasks.get(`${this.#spec.id}/${task}`)?.input ?? '{}')
  }

  #resultFor(task: string, input: unknown): GivenResult {
    const address = addressOf(this.#workflow, task)
    const given = this.script.take(address, input)
    if (given !== undefined) return given
    const call = `call ${this.script.callsOf(address).length} of step ${address}`
    const cause = this.#run.progress.error?.message
    throw new TestAborted(
      `${call} has no result; add one under "results". Its arguments are ${stringifyExact(input).slice(0, 500)}` +
        (cause === undefined ? '' : `. The run had failed: ${cause}`),
    )
  }
}
