/** Finds values of `approval.data` that the approver's form would not show. */
import type { Problem } from '../definition/problems.ts'
import type { Use } from '../definition/uses.ts'
import { checkShape, type ShapeContext } from './shape.ts'

export function* checkPrefill({ path, call }: Use, context: ShapeContext): Generator<Problem> {
  const { data, schema } = call.approval ?? {}
  if (data === undefined || schema === undefined) return
  yield* checkShape(data, schema, [...path, 'approval', 'data'], { ...context, isPartial: true })
}
