/** Finds values of `approval.data` that the approver's form would not show. */
import { isObject } from '../../../std/is-object.ts'
import type { Problem } from '../definition/problems.ts'
import type { Use } from '../definition/uses.ts'
import { checkShape, propertyOf, type Schema, type ShapeContext } from './shape.ts'

export function* checkPrefill({ path, call }: Use, context: ShapeContext): Generator<Problem> {
  const { data, schema } = call.approval ?? {}
  if (data === undefined || schema === undefined) return
  yield* checkShape(data, schema, [...path, 'approval', 'data'], { ...context, isPartial: true })
  for (const keys of secretFields(data, schema, context))
    yield {
      path: [...path, 'approval', 'data', ...keys],
      message: 'a field that holds a secret stays empty; remove it',
    }
}

function secretFields(value: unknown, schema: Schema | undefined, context: ShapeContext): string[][] {
  const source = typeof value === 'string' && value.includes('${{') ? context.schemaOfExpression(value) : undefined
  if (schema?.writeOnly === true || source?.writeOnly === true) return [[]]
  return Object.entries(isObject(value) ? value : {}).flatMap(([key, member]) =>
    secretFields(member, schema && propertyOf(schema, key), context).map((keys) => [key, ...keys]),
  )
}
