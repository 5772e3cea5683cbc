/** Compiled forms of the stored definitions, and the specs of new runs. */
import { hashOf } from '../../../blobs/keys.ts'
import { CostBudget, costMax, ValueError, type Host } from '../../../expressions/budget.ts'
import { toText } from '../../../expressions/value.ts'
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { assert } from '../../../std/assert.ts'
import { applyRequirements, compileWorkflow, type CompiledWorkflow } from '../definition/compile.ts'
import { requirementsAmong, type Requirements } from '../definition/graph.ts'
import { expressionSize } from '../definition/lint.ts'
import { DefinitionError } from '../definition/problems.ts'
import { hasSecretInputs } from '../definition/secret-inputs.ts'
import type { RunSpec, Workflow } from '../state/records.ts'
import type { RuntimeOptions } from './options.ts'
import { ValueCache } from './value-cache.ts'
import { isGuardCall, type RequestContext } from '../../../model/identity/principal.ts'
import { isSealedText } from '../../../state/sealer.ts'

/** Counted in characters of definition text. The compiled form is some dozen times larger. */
const cacheSize = 4 * 1024 * 1024
/** A token of an expression becomes a syntax node of some hundred bytes. */
const charactersPerToken = 8

export type PreparedRun = { readonly spec: Omit<RunSpec, 'inputs' | 'context'>; readonly inputs: unknown }

type Runnable = {
  readonly workflow: Pick<Workflow, 'name' | 'version' | 'digest' | 'refusesNull'>
  readonly requirements: Requirements
  readonly compiled: CompiledWorkflow
}

export class Definitions {
  readonly #options: RuntimeOptions
  readonly #compiled = new ValueCache<CompiledWorkflow>(cacheSize)

  constructor(options: RuntimeOptions) {
    this.#options = options
  }

  find(name: string): Workflow {
    const workflow = this.#options.state.tables.workflows.get(name)
    if (workflow === undefined) throw new OperatingError('not-found', `workflow ${JSON.stringify(name)} not found`)
    return workflow
  }

  compiled({ digest, requirements = [] }: { digest: string; requirements?: Requirements }): CompiledWorkflow {
    const isPlain = requirements.length === 0
    return this.#compiled.get(isPlain ? digest : digest + JSON.stringify(requirements), () => {
      const text = this.#options.state.tables.definitions.get(digest)
      assert(text !== undefined, 'a definition outlives its users')
      const value = isPlain
        ? compileWorkflow(JSON.parse(text))
        : applyRequirements(this.compiled({ digest }), requirements)
      return { value, bytes: text.length + (isPlain ? charactersPerToken * expressionSize(value.definition) : 0) }
    })
  }

  requirementsOf({ tools }: CompiledWorkflow): Requirements {
    return requirementsAmong(tools, (tool) => this.#options.tools.requires(tool))
  }

  /** The rules that a definition gets if it is stored now. They stay with that version. */
  get rulesOfNewVersion(): Pick<Workflow, 'refusesNull'> {
    return this.#options.state.featureLevel >= levelOf.nullInText ? { refusesNull: true } : {}
  }

  /** The definition as a run would get it now. */
  current(name: string): { workflow: Workflow; requirements: Requirements; compiled: CompiledWorkflow } {
    const workflow = this.find(name)
    const requirements = this.requirementsOf(this.compiled(workflow))
    const compiled = asBadRequest(name, () => this.compiled({ digest: workflow.digest, requirements }))
    return { workflow, requirements, compiled }
  }

  /** Validates the inputs. The caller stores them and completes the spec. */
  prepareRun(name: string, given: unknown, starter: RequestContext | 'trigger'): PreparedRun {
    const runnable = this.current(name)
    const { memory } = runnable.compiled
    if (memory === null) return this.#prepare(runnable, given)
    if (!this.mayStart(name, starter))
      throw new OperatingError(
        'denied',
        `all runs of workflow "${name}" share its memory, so only its triggers and those who may edit it can start it`,
      )
    const { spec, inputs } = this.#prepare(runnable, given)
    const { state, sealer } = this.#options
    const recallsSealed = sealer.hasKey && isSealedText(state.tables.memories.get(name)?.text ?? '')
    return { spec: { ...spec, memory, ...(recallsSealed && { isSealed: true }) }, inputs }
  }

  /** Whoever starts a run can change the memory, and with it what every later run does. */
  mayStart(name: string, starter: RequestContext | 'trigger'): boolean {
    if (starter === 'trigger' || this.compiled(this.find(name)).memory === null) return true
    // What a guard has seen is for admins alone.
    return !isGuardCall(starter) && this.#options.mayEdit(name, starter)
  }

  /** `prepareRun` for a definition that is not stored. `text` is its JSON. */
  prepareOneOff(name: string, given: unknown, compiled: CompiledWorkflow, text: string): PreparedRun {
    const workflow = { name, version: 1, digest: hashOf(text), ...this.rulesOfNewVersion }
    const { spec, inputs } = this.#prepare({ workflow, requirements: this.requirementsOf(compiled), compiled }, given)
    return { spec: { ...spec, concurrency: undefined }, inputs }
  }

  #prepare({ workflow, requirements, compiled }: Runnable, given: unknown): PreparedRun {
    const { name, refusesNull } = workflow
    const inputs = asBadRequest(name, () => compiled.checkInputs(given))
    const spec = {
      id: this.#options.newRunId(),
      workflow: name,
      version: workflow.version,
      digest: workflow.digest,
      requirements,
      createdAt: this.#options.clock.now(),
      isSealed: hasSecretInputs(compiled.definition) || undefined,
      isReversible: compiled.isReversible,
      ...(compiled.definition.ownSession === true && { hasOwnSession: true as const }),
      ...(refusesNull && { refusesNull }),
      finallySteps: [...compiled.edges.finally.keys()],
      concurrency: asBadRequest(name, () => concurrencyOf(compiled, inputs, { refusesNull })),
    }
    return { spec, inputs }
  }
}

function concurrencyOf(
  { definition, concurrencyKey }: CompiledWorkflow,
  inputs: unknown,
  host: Host,
): RunSpec['concurrency'] {
  if (definition.concurrency === undefined) return undefined
  const key = concurrencyKey === null ? '' : toText(concurrencyKey.render({ inputs }, new CostBudget(costMax, host)))
  return { group: hashOf(`${definition.name}/${key}`), max: definition.concurrency.max }
}

function asBadRequest<Value>(name: string, work: () => Value): Value {
  try {
    return work()
  } catch (error) {
    if (!(error instanceof ValueError || error instanceof DefinitionError)) throw error
    throw new OperatingError('bad-request', `cannot run workflow "${name}": ${error.message}`)
  }
}
