import { expect, it, vi } from 'vitest'
import { z } from 'zod'
import { defineOperation } from '../../src/operations/operation.ts'

it('builds each schema of an operation once, on first use', () => {
  const input = vi.fn<() => z.ZodType>(() => z.strictObject({ name: z.string() }))
  const output = vi.fn<() => z.ZodType>(() => z.object({}))
  const route = { name: 'a.b', summary: 'A', method: 'GET', path: '/v1/a', permission: 'read', mutates: false } as const
  const operation = defineOperation({ ...route, input, output })
  expect(input).not.toHaveBeenCalled()
  expect(operation.input.parse({ name: 'a' })).toEqual({ name: 'a' })
  expect(operation.input.safeParse({}).success).toBe(false)
  expect([input.mock.calls.length, output.mock.calls.length]).toEqual([1, 0])
})
