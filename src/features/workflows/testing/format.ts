/** The format of a file of workflow tests. */
import { z } from 'zod'
import { duration } from '../definition/duration.ts'
import { runStatus, taskDetail } from '../api/schemas.ts'

const map = z.record(z.string(), z.unknown())
const time = z
  .union([z.iso.datetime({ offset: true }), z.iso.date()], 'expected a time such as 2026-05-04T09:00:00Z')
  .transform((text) => Date.parse(text))

const result = z.strictObject({
  output: z.unknown().optional(),
  text: z.string().optional(),
  result: map.optional(),
  error: z
    .union([z.string(), z.strictObject({ code: z.string(), message: z.string() })], 'expected text or {code, message}')
    .optional(),
  unknown: z.string().optional(),
  files: z
    .record(z.string(), z.strictObject({ bytes: z.int().min(0).optional(), sha256: z.string().length(64).optional() }))
    .optional(),
  calls: z.array(z.strictObject({ tool: z.string(), arguments: map.optional() })).optional(),
  approved: z.boolean().optional(),
  by: z.string().optional(),
  comment: z.string().optional(),
  data: z.unknown().optional(),
  afterMs: duration(0).optional(),
})

const expectation = z.strictObject({
  status: runStatus.optional(),
  outputs: z.unknown().optional(),
  memory: map.optional(),
  error: z
    .union(
      [z.string(), z.strictObject({ code: z.string(), step: z.string(), message: z.string() }).partial()],
      'expected a part of the message, or {code, step, message}',
    )
    .optional(),
  calls: z
    .record(
      z.string(),
      z.union([z.int().min(0), z.array(z.unknown())], 'expected a number, or a list with the arguments of each call'),
    )
    .optional(),
  steps: z.record(z.string(), taskDetail.shape.status).optional(),
})

const test = z.strictObject({
  name: z.string().min(1),
  inputs: z.unknown().optional(),
  memory: map.optional(),
  once: z.record(z.string(), z.array(z.unknown())).optional(),
  now: time.optional(),
  scheduledAt: time.optional(),
  runId: z
    .string()
    .regex(/^[\w-]{1,64}$/, 'expected 1 to 64 letters, digits, "_" or "-"')
    .optional(),
  cancelAfterMs: duration(0).optional(),
  results: z
    .record(
      z.string(),
      z.union([result, z.array(result)], 'expected a result such as {output: ...}, or a list of them'),
    )
    .nullish(),
  expect: expectation.nullish(),
})

export const testFileSchema = z.strictObject({
  workflow: z.string().min(1),
  tests: z.array(test).min(1, 'expected at least one test'),
})

export const testKeys: ReadonlySet<string> = new Set(
  [testFileSchema, test, expectation, result].flatMap(({ shape }) => Object.keys(shape)),
)

export type TestFile = z.output<typeof testFileSchema>
export type WorkflowTest = z.output<typeof test>
export type WrittenTest = z.input<typeof test>
export type GivenResult = z.output<typeof result>
