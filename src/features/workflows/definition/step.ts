/** A step as the engine runs it. */
import type { SchemaCheck } from '../../../expressions/json-schema.ts'
import { traitsOf, type InputKind } from '../base/step-kinds.ts'
import type { FileTemplates } from './compile-files.ts'
import type { Template } from './template.ts'
import type { KeyTemplates } from './key.ts'

export type Step = {
  /** With the names of the steps around it, as in `each.save`. */
  readonly name: string
  readonly isFinally: boolean
  readonly action: Action
  readonly compensate: ToolAction | null
  readonly when: Template | null
  /** A `when` that reads `item` or `index`. */
  readonly whenItem: Template | null
  readonly once: Once | null
  readonly forEach: Template | null
  readonly concurrencyMax: number
  /** It runs for many items, and has no `concurrencyMax`, so the server's speed decides (executor/item-pacer.ts). */
  readonly isPaced: boolean
  readonly continueOnError: boolean
  /** It or a block around it has `continueOnError`, so its failure does not stop the run. */
  readonly isTolerated: boolean
  /** Its `as`. */
  readonly itemName: string | null
  /** The steps of a block, or the generated steps that make the calls of `pages` or `model`. */
  readonly parts: readonly Step[]
  /** The local names of the steps that its own expressions read. */
  readonly reads: ReadonlySet<string>
  readonly isGenerated: boolean
}

/** Like a `when`, a key belongs to each item if it reads the item, and otherwise to the whole step. */
export type Once = KeyTemplates & { readonly keepMs: number | null; readonly isPerItem: boolean }

export type RetryPolicy = {
  /** Null: the step has no `retry`. */
  readonly maxAttempts: number | null
  readonly delayMs: number
  readonly factor: number
  readonly delayMaxMs: number
  readonly when: Template | null
}

export type Common = { readonly input: Template; readonly timeoutMs: number | null; readonly retry: RetryPolicy }

export type ToolAction = Common & {
  readonly kind: 'tool'
  /** Empty in a model request, and in a model's tool call until its task names the tool. */
  readonly tool: string
  readonly resources: Readonly<Record<string, number>> | undefined
  /** Undefined: the tool's policy decides. */
  readonly idempotent: boolean | undefined
  readonly onUnknown: 'pause' | 'fail'
  readonly files: FileTemplates | null
  readonly failWhen: Template | null
  /** Set if the request goes to the model instead of a tool. */
  readonly model?: Pick<ModelAction, 'tools' | 'schema'> & { readonly truncate: boolean }
  readonly until: { readonly condition: Template; readonly intervalMs: number; readonly maxPolls: number } | null
}
export type ChildWorkflowAction = Common & { readonly kind: 'workflow'; readonly workflow: string }
/** Waits for a person or another system. `checkData` is null without a `schema`. */
export type InputAction = Common & { readonly kind: InputKind; readonly checkData: SchemaCheck | null }
/** `input` holds the arguments for the first page. */
export type PagesAction = Common & {
  readonly kind: 'pages'
  readonly tool: string
  readonly items: Template | null
  readonly hasNext: Template
  readonly next: Template
  readonly max: number
}
/** `input` holds `prompt` and `system`. */
export type ModelAction = Common & {
  readonly kind: 'model'
  readonly tools: readonly string[]
  readonly schema: Readonly<Record<string, unknown>> | undefined
  readonly checkAnswer: SchemaCheck | null
  readonly turnsMax: number
}
/** The `input` of a block is its `outputs`. */
type PlainAction = Common & { readonly kind: 'sleep' | 'value' | 'block' }
export type Action = ToolAction | ChildWorkflowAction | InputAction | PagesAction | ModelAction | PlainAction

export const waitsForInput = (action: Action): action is InputAction => traitsOf(action).answeredBy !== null

/** The step and all steps within it. */
export const withParts = (step: Step): Step[] => [step, ...step.parts.flatMap(withParts)]

/** Whether a rollback has anything to do for the step. */
export function canUndo({ action, compensate, parts, isFinally }: Step): boolean {
  if (isFinally) return false
  const { hasChildRun, isBlock } = traitsOf(action)
  return isBlock ? parts.some(canUndo) : hasChildRun || compensate !== null
}

/** The tools that the action may call. Those of a block's steps, or of a child run, are not its own. */
export function toolsOf(action: Action): readonly string[] {
  if (action.kind === 'model') return action.tools
  return 'tool' in action && action.tool !== '' ? [action.tool] : []
}

/** Whether the tasks of one version of a step fit the other. */
export function isSameShape(left: Step | undefined, right: Step | undefined): boolean {
  if (left === undefined || right === undefined) return false
  const isSameKind = left.action.kind === right.action.kind && left.isFinally === right.isFinally
  return isSameKind && (left.forEach === null) === (right.forEach === null)
}
