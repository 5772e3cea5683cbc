/**
 * Drafts, plans and starts workflows that are not stored.
 *
 * A one-off run is an ordinary run whose definition arrives with its start and is deleted with it. Its workflow is
 * named `once:NAME`, which no stored workflow can be, so it shares no queue, policy or idempotency key with one. Its
 * steps pass the call pipeline as the caller. A caller that may not store workflows gets no such power here either: its
 * definitions and runs are held to `quota`.
 */
import { hashOf } from '../../../../blobs/keys.ts'
import type { ParsedDocument } from '../../../../config/document/parse.ts'
import { parseDocumentOffThread } from '../../../../config/document/thread.ts'
import { callerKeys } from '../../../../model/identity/caller.ts'
import { incompleteEntryRefusal } from '../../../../model/server/incomplete-entry.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import type { OperationContext, View } from '../../../../operations/operation.ts'
import { isObject } from '../../../../std/is-object.ts'
import type { CompiledWorkflow } from '../../definition/compile.ts'
import { uncheckedSteps } from '../../definition/lint.ts'
import { invalidDefinition, parseWorkflow } from '../../definition/parse.ts'
import { suggest, type Problem } from '../../definition/problems.ts'
import { toolPathOf, usesOf } from '../../definition/uses.ts'
import type { WorkflowRuntime } from '../runtime.ts'
import { limits, quota } from '../../base/limits.ts'
import { workflowApply, workflowPlan, workflowRun } from '../../api/operations.ts'
import type { Inspector } from '../inspector.ts'
import { textWithinBudget, type RunService } from '../runs.ts'
import type { WorkflowService } from '../workflows.ts'
import { oneOffPrefix } from '../../state/records.ts'
import { draftWorkflow, type Drafted } from './core/draft-workflow.ts'
import { restrictedUses } from './core/restrictions.ts'
import type { workflowPreview } from './operations.ts'

type Given = string | Readonly<Record<string, unknown>>
type Source = { readonly name?: string | undefined; readonly definition?: Given | undefined }

type Parsed = {
  readonly compiled: CompiledWorkflow
  /** Absent if the definition came as an object, which has no lines. */
  readonly written: ParsedDocument | undefined
  readonly hasQuota: boolean
}

type Services = {
  readonly runtime: WorkflowRuntime
  readonly workflows: WorkflowService
  readonly runs: RunService
  readonly inspector: Inspector
}

const defaultName = 'workflow'

export class Planner {
  readonly #services: Services

  constructor(services: Services) {
    this.#services = services
  }

  draft(goal: string, caller: RequestContext): Promise<Drafted> {
    const { runtime, inspector } = this.#services
    return runtime.pacer.run(() => {
      const { tool, toolNames, mayHideTools } = inspector.toolsFor(caller)
      if (tool(goal) === undefined) throw new OperatingError('not-found', this.#unavailable(goal, toolNames(), caller))
      return draftWorkflow(goal, { tool, mayHideTools, requires: (name) => runtime.options.tools.requires(name) })
    })
  }

  async plan({ name, definition }: Source, caller: RequestContext): Promise<View<typeof workflowPreview.output>> {
    const { runtime, workflows, inspector } = this.#services
    if (name !== undefined && definition === undefined) {
      if (!inspector.mayInvoke(caller, workflowPlan))
        throw new OperatingError('denied', 'planning a stored workflow needs the "read" permission')
      const { inputs } = runtime.definitions.current(name).compiled.definition
      return { ...(await workflows.plan(name, caller)), inputs }
    }
    if (name !== undefined || definition === undefined)
      throw new OperatingError('bad-request', 'give either "definition" or the "name" of a stored workflow')
    const parsed = await this.#parse(definition, caller)
    const { compiled, written } = parsed
    const planned = await workflows.planCompiled(compiled, caller, { written })
    const refusals = this.#restrictions(parsed, caller).map(
      ({ path, message }) => `cannot be run once: ${path.join('.')}: ${message}`,
    )
    return { ...planned, warnings: [...refusals, ...planned.warnings], inputs: compiled.definition.inputs }
  }

  /** Resolves once the run is committed. */
  async execute(
    definition: Given,
    inputs: unknown,
    context: OperationContext,
  ): Promise<{ id: string; workflow: string; warnings: string[] }> {
    const { workflows, runs } = this.#services
    const { request, timeoutMs } = context
    const parsed = await this.#admit(definition, inputs, request)
    const { compiled, written, hasQuota } = parsed
    const warnings = await workflows.warningsOf(compiled, request, written)
    await workflows.requireLevels(compiled, timeoutMs)
    await workflows.prepareKey(compiled)
    const workflow = oneOffPrefix + compiled.definition.name
    // Mark the context as that of a one-off run. If a step starts this run, it keeps the context of that step's run.
    const isMarked = request.workflow === undefined
    const bound: OperationContext = isMarked ? { ...context, request: { ...request, isOneOff: true } } : context
    const id = await runs.start(workflow, inputs, bound, {
      compiled,
      text: JSON.stringify(compiled.definition),
      quota: hasQuota ? hashOf(JSON.stringify(callerKeys.run(request))) : undefined,
      check: () => this.#checkTools(parsed, request),
    })
    return { id, workflow, warnings }
  }

  /** Throws what `execute` would say about the definition. */
  async validate(definition: Given, inputs: unknown, caller: RequestContext): Promise<void> {
    this.#checkTools(await this.#admit(definition, inputs, caller), caller)
  }

  async #admit(definition: Given, inputs: unknown, caller: RequestContext): Promise<Parsed> {
    const parsed = await this.#parse(definition, caller)
    const restrictions = this.#restrictions(parsed, caller)
    if (restrictions.length > 0) throw invalidDefinition(restrictions, parsed.written)
    if (parsed.hasQuota) checkQuota('the inputs have', textWithinBudget('inputs', inputs), quota.inputBytes)
    return parsed
  }

  async #parse(given: Given, caller: RequestContext): Promise<Parsed> {
    const { runtime, inspector } = this.#services
    const hasQuota = !inspector.mayInvoke(caller, workflowApply)
    const text = typeof given === 'string' ? given : textWithinBudget('definition', given)
    // Before and after parsing, because YAML aliases multiply a text.
    const bytesMax = hasQuota ? quota.definitionBytes : 4 * limits.definitionBytes
    checkQuota('the definition has', text, bytesMax)
    const document = await parseDocumentOffThread(text)
    const { value } = document
    const written = typeof given === 'string' ? document : undefined
    const compiled = await runtime.pacer.run(() => {
      if (hasQuota && isObject(value)) {
        checkQuota('the definition has', JSON.stringify(value), bytesMax)
        const steps = [value['steps'], value['finally']].flatMap(uncheckedSteps).length
        if (isObject(value['steps']) && steps > quota.steps)
          throw overQuota(`the definition has ${steps} steps`, quota.steps)
      }
      return parseWorkflow(text, {
        ...(isObject(value) && value['name'] === undefined && { name: defaultName }),
        document,
        hasLines: written !== undefined,
        requires: (tool) => runtime.options.tools.requires(tool),
      })
    })
    return { compiled, written, hasQuota }
  }

  #restrictions({ compiled, hasQuota }: Parsed, caller: RequestContext): Problem[] {
    const mayStartWorkflows = this.#services.inspector.mayInvoke(caller, workflowRun)
    return [...restrictedUses(compiled.definition, { hasQuota, mayStartWorkflows })]
  }

  /**
   * Refuses tools that the caller cannot call now. A stored workflow can wait for them, but this run would fail
   * halfway.
   */
  #checkTools({ compiled, written }: Parsed, caller: RequestContext): void {
    const { inspector } = this.#services
    const refused = usesOf(compiled.definition).filter(
      ({ call: { tool } }) => tool !== undefined && !inspector.mayCall(caller, tool),
    )
    if (refused.length === 0) return
    const names = inspector.toolsFor(caller).toolNames()
    const problems = refused.map((use) => ({
      path: toolPathOf(use),
      message: this.#unavailable(use.call.tool ?? '', names, caller),
    }))
    throw invalidDefinition(problems, written)
  }

  #unavailable(tool: string, known: ReadonlySet<string>, caller: RequestContext): string {
    const { inspector } = this.#services
    const hidden = inspector.hiddenOwnerOf(caller, tool)
    if (hidden !== undefined) return incompleteEntryRefusal(hidden)
    if (inspector.isUnlisted(caller, tool))
      return `the server of ${JSON.stringify(tool)} has not listed its tools for your account; call the tool to learn why, or try again`
    const connect = inspector.connectToolFor(caller, tool)
    if (connect === undefined) return unavailable(tool, known)
    return `the server of ${JSON.stringify(tool)} needs your own account; call ${connect} first`
  }
}

function unavailable(tool: string, known: ReadonlySet<string>): string {
  const prefixed = [...known].find((name) => name.endsWith(`__${tool}`))
  const hint = prefixed === undefined ? suggest(tool, known) : `; did you mean "${prefixed}"?`
  return `no server offers you the tool ${JSON.stringify(tool)}${hint || '; search the tools for its name'}`
}

function checkQuota(subject: string, text: string, bytesMax: number): void {
  const bytes = Buffer.byteLength(text)
  if (bytes > bytesMax) throw overQuota(`${subject} ${bytes} bytes`, bytesMax)
}

function overQuota(finding: string, limit: number): OperatingError {
  return new OperatingError('bad-request', `${finding}, and your limit is ${limit}; split the work into several runs`)
}
