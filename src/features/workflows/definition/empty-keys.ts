/**
 * YAML reads a key without a value, such as `description:`, as null. Where that can only mean "none", the key is dropped
 * before the definition is checked. An empty `when` or `roles` stays an error, because dropping it would remove a guard.
 */
import { isObject } from '../../../std/is-object.ts'

type Keys = Readonly<Record<string, unknown>>
type Clean = (value: unknown) => unknown

/** Drops the keys in `optional` that are null, and cleans the values that `inner` names. */
function cleaned(value: unknown, optional: readonly string[], inner: Readonly<Record<string, Clean>>): unknown {
  if (!isObject(value)) return value
  const kept = Object.entries(value).filter(([key, each]) => each !== null || !optional.includes(key))
  return Object.fromEntries(kept.map(([key, each]) => [key, Object.hasOwn(inner, key) ? inner[key]?.(each) : each]))
}

const eachMember =
  (clean: Clean): Clean =>
  (value) =>
    isObject(value) ? Object.fromEntries(Object.entries(value).map(([key, each]) => [key, clean(each)])) : value

const schema: Clean = (value) =>
  cleaned(value, ['description', 'title'], { properties: eachMember(schema), items: schema })

const form: Clean = (value) => cleaned(value, ['message'], { schema })

const step: Clean = (value) =>
  cleaned(value, ['description', 'arguments', 'inputs', 'dependsOn'], {
    steps: eachMember(step),
    approval: form,
    signal: form,
    model: (model) => cleaned(model, ['system', 'tools'], { schema }),
    compensate: (call) => cleaned(call, ['arguments'], {}),
  })

export function withoutEmptyKeys(definition: Keys): Keys {
  const inner = { inputs: schema, steps: eachMember(step), finally: eachMember(step) }
  return cleaned(definition, ['description', 'inputs', 'outputs', 'finally'], inner) as Keys
}
