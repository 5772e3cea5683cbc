/**
 * An API's result can have a value masked that is no secret, such as an id from the server's URL. A run that has read
 * such a result must not write the `[redacted]` placeholder as if it were the data. A run that gets the placeholder
 * from its parent, a child or the memory inherits this rule. Compensations and `finally` steps are exempt.
 */
import { ValueError } from '../../../../expressions/budget.ts'
import { maskedSecretAdvice, maskedValueAdvice } from '../../../../model/failure-phrases.ts'
import { redacted } from '../../../../model/secrets.ts'
import type { CompiledWorkflow } from '../../definition/compile.ts'
import type { Step, ToolAction } from '../../definition/step.ts'
import type { Template } from '../../definition/template.ts'
import type { NewRun, Payload, Task } from '../../state/records.ts'
import { enclosingOf, localNameOf } from '../../base/task-key.ts'
import type { Draft, TaskRef } from '../draft.ts'
import { sourcesOfValue } from './item-sources.ts'
import { placeholderSources, maskingIn, maskingServers, reachOf, type Reads } from './sources.ts'
import { hasPlaceholder, mayHavePlaceholder } from './placeholder.ts'

/** The field of a record that names the servers whose placeholders the record may contain. */
type Masking = { readonly maskedBy?: readonly string[] }

function maskingBy(servers: readonly string[]): Masking {
  return servers.length > 0 ? { maskedBy: servers } : {}
}

function hasMaskedValues({ spec, run, maskedBy }: Draft): boolean {
  const inResults = maskedBy.size > 0
  const inInputs = spec.maskedBy !== undefined
  const inMemory = run.recalled?.maskedBy !== undefined
  return inResults || inInputs || inMemory
}

/** Whether the run is in its rollback or its `finally` steps, or was started by those of its parent. */
function isCleanup({ spec, progress }: Draft): boolean {
  return progress.phase !== 'steps' || spec.isCleanup === true
}

/** `what` is the subject of the message. */
export function maskedValueError(draft: Draft, what: string, servers: readonly string[]): ValueError {
  const memoryAdvice = draft.run.recalled?.maskedBy ? '; to drop a remembered value, rename it in "remember"' : ''
  return new ValueError(
    `${what} would contain ${redacted} in place of a value from the url or headers of server ${servers.join(' or ')}; ${maskedValueAdvice}; ${maskedSecretAdvice}${memoryAdvice}`,
  )
}

/** The `maskedBy` field for a record that stores the template's value: the servers behind its placeholders. */
export function maskingOf(draft: Draft, template: Template, value: unknown, ref?: TaskRef): Masking {
  if (!hasMaskedValues(draft) || !mayHavePlaceholder(value)) return {}
  const servers = ref ? sourcesOfValue(draft, ref, template, value) : placeholderSources(draft, template)
  return maskingBy(servers)
}

/** Throws ValueError if the task would pass the placeholder to a write, or a remembered one back to its server. */
export function refuseMaskedRequest(draft: Draft, { action, step }: TaskRef, input: Payload): void {
  if (!hasMaskedValues(draft) || isCleanup(draft) || action.kind !== 'tool') return
  const { ports, run } = draft
  const isWrite = isWriting(draft, action)
  const server = ports.serverOf?.(action.tool) ?? ''
  const hasServerMaskedMemory = run.recalled?.maskedBy?.includes(server) === true
  if (!isWrite && !hasServerMaskedMemory) return
  if (!hasPlaceholder(draft.read(input))) return

  const { stepName, reads } = readsOfArguments(draft, step)
  // A read is refused only if it uses the memory. With a damaged cursor, every later run would read the wrong items.
  const isHarmful = isWrite || reachOf(draft, reads, stepName).variables.has('memory')
  if (!isHarmful) return
  const servers = placeholderSources(draft, reads, stepName)
  if (servers.length > 0) throw maskedValueError(draft, 'the call was not sent, because its arguments', servers)
}

/** A request to a model is no write. */
function isWriting({ ports }: Draft, { model, tool }: ToolAction): boolean {
  return model === undefined && ports.isReadOnly?.(tool) !== true
}

/** The step of the definition that makes the call, and the steps and variables that its arguments can come from. */
function readsOfArguments({ workflow }: Draft, step: Step): { stepName: string; reads: Reads } {
  const stepName = step.isGenerated ? enclosingOf(step.name) : step.name
  const { input } = (workflow.steps.get(stepName) as Step).action
  if (!step.isGenerated) return { stepName, reads: input }
  // A page or a model's call can also get anything that its own step has received.
  const steps = new Set([...input.steps, localNameOf(stepName)])
  return { stepName, reads: { variables: input.variables, steps } }
}

/** Records a write of the placeholder for the run's warning. The masked read may be in a parent or a child run. */
export function notePlaceholderWrite(draft: Draft, ref: TaskRef, given: unknown): void {
  const { action } = ref
  if (action.kind !== 'tool' || action.model !== undefined) return
  const writesPlaceholder = mayHavePlaceholder(given) && isWriting(draft, action)
  const willBeSent = draft.get(ref.key).status === 'delayed'
  if (writesPlaceholder && willBeSent) draft.update(ref, { writesPlaceholder: true })
}

/** A later run would use a remembered placeholder without reading it, so remembering it counts as a write. */
export function placeholderNoteOf(remembered: unknown): { readonly hasPlaceholder?: true } {
  return mayHavePlaceholder(remembered) ? { hasPlaceholder: true } : {}
}

/** Marks a child run whose inputs contain the placeholder. */
export function withInheritedMasking(draft: Draft, ref: TaskRef, child: NewRun, inputs: unknown): NewRun {
  const { maskedBy } = maskingOf(draft, ref.action.input, inputs, ref)
  if (maskedBy === undefined) return child
  const spec = { ...child.spec, maskedBy }
  return { ...child, spec: isCleanup(draft) ? { ...spec, isCleanup: true } : spec }
}

/** For the task that gets this run's outputs. */
export function maskingOfOutputs(
  child: Pick<Draft, 'spec' | 'run'>,
  tasks: ReadonlyMap<string, Task>,
  compile: () => CompiledWorkflow,
): Masking {
  const masked = { ...child, tasks, maskedBy: maskingIn(tasks) }
  if (maskingServers(masked).length === 0) return {}
  const workflow = compile()
  return maskingBy(placeholderSources({ ...masked, workflow }, workflow.outputs))
}
