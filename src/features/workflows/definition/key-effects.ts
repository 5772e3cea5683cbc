/**
 * Which keys of a step decide what it does. `run retry --latest` repeats a finished step only if one of those has
 * changed. TypeScript reports a key of the schema that is missing here, at any depth.
 */
import { canonicalize } from 'json-canonicalize'
import { isObject } from '../../../std/is-object.ts'
import type { StepDefinition } from './schema.ts'

/**
 * - `effect`: it decides whether the step runs, what it sends or what it returns.
 * - `handling`: a limit, a text for readers, or a rule for failures.
 * - `apart`: it belongs to other tasks, which are compared on their own.
 */
type KeyClass = 'effect' | 'handling' | 'apart'

/** The members of a union that are maps with fixed keys. */
type Fixed<Value> = Value extends readonly unknown[]
  ? never
  : Value extends object
    ? string extends keyof Value
      ? never
      : Value
    : never
type Classes<Options> = {
  readonly [Key in keyof Options]-?: [Fixed<Options[Key]>] extends [never]
    ? KeyClass
    : Classes<Fixed<Options[Key]>> | 'apart'
}
type AnyClasses = KeyClass | { readonly [key: string]: AnyClasses }

const callKeys: Classes<NonNullable<StepDefinition['compensate']>> = {
  tool: 'effect',
  arguments: 'effect',
  retry: { maxAttempts: 'handling', delayMs: 'handling', factor: 'handling', delayMaxMs: 'handling', when: 'handling' },
  timeoutMs: 'handling',
  resources: 'handling',
  idempotent: 'handling',
  onUnknown: 'handling',
  failWhen: 'handling',
}

const stepKeys: Classes<StepDefinition> = {
  ...callKeys,
  description: 'handling',
  approval: { message: 'effect', schema: 'effect', data: 'effect', roles: 'effect', allowSelf: 'effect' },
  signal: { message: 'effect', schema: 'effect' },
  value: 'effect',
  sleepMs: 'effect',
  workflow: 'effect',
  inputs: 'effect',
  dependsOn: 'effect',
  when: 'effect',
  forEach: 'effect',
  as: 'effect',
  // Adding it after a failure must not repeat the finished items.
  once: { key: 'handling', keepMs: 'handling' },
  concurrencyMax: 'handling',
  until: { condition: 'effect', intervalMs: 'handling', maxPolls: 'handling' },
  files: { in: 'effect', out: 'effect' },
  continueOnError: 'handling',
  pages: { items: 'effect', while: 'effect', next: 'effect', max: 'handling' },
  model: {
    prompt: 'effect',
    system: 'effect',
    schema: 'effect',
    tools: 'effect',
    turnsMax: 'handling',
    truncate: 'handling',
  },
  compensate: 'apart',
  steps: 'apart',
  outputs: 'apart',
}

/** Compares two versions of a step, or of a compensation. */
export function hasSameEffect(before: StepDefinition = {}, after: StepDefinition = {}): boolean {
  const identityOf = (step: StepDefinition): string => canonicalize(effectiveValue(inLongForm(step), stepKeys) ?? null)
  return identityOf(before) === identityOf(after)
}

/** Expands the short forms, so that changing the form alone, as to add `until.maxPolls`, does not count as a change. */
function inLongForm({ until, once, dependsOn = [], inputs, ...step }: StepDefinition): StepDefinition {
  return {
    ...step,
    arguments: inputs ?? step.arguments ?? {},
    until: typeof until === 'string' ? { condition: until } : until,
    once: typeof once === 'string' ? { key: once } : once,
    dependsOn: [dependsOn].flat().toSorted(),
  }
}

/** Undefined if no part of the value has an effect. */
function effectiveValue(value: unknown, classes: AnyClasses): unknown {
  if (typeof classes === 'string') return classes === 'effect' ? value : undefined
  if (!isObject(value)) return value
  const members = Object.entries(classes)
    .map(([key, inner]) => [key, effectiveValue(value[key], inner)] as const)
    .filter(([, member]) => member !== undefined)
  return members.length === 0 ? undefined : Object.fromEntries(members)
}
