import { Readable } from 'node:stream'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { InputReader } from '../../../src/api/http/operation-input.ts'
import { parseBody } from '../../../src/api/http/request-body.ts'
import { eventOf } from '../../../src/features/workflows/webhooks/payload.ts'

function read(body: string, more = {}) {
  const input = z.strictObject({ inputs: z.unknown() })
  const incoming = Object.assign(Readable.from([Buffer.from(body)]), { url: '/a', headers: {} })
  const operation = { method: 'POST', path: '/a', input, bodyBytesMax: 2 ** 25, ...more }
  return new InputReader(operation).read(incoming, {}, { take() {}, async turn() {} })
}

const list = (length: number): string => `{"inputs":[${'0,'.repeat(length)}`

it('stops counting the values of a body before it reaches the broken end', async () => {
  await expect(read(`${list(3_000_000)}broken`)).rejects.toThrow(
    'the request body: exceeds the limit of 1000000 values',
  )
})

it('does not count the values of a raw field, or the commas of a text', async () => {
  expect(await read(`${list(3_000_000)}0]}`, { rawFields: ['inputs'] })).toHaveProperty('inputs.text')
  expect((await read(JSON.stringify({ inputs: ','.repeat(5_000_000) }))).inputs).toHaveLength(5_000_000)
})

it("stops as early in a body for the library's server", () => {
  expect(() => parseBody(`${list(3_000_000)}broken`)).toThrow('exceeds the limit of 1000000 values')
  expect(() => parseBody(`${list(3)}broken`)).toThrow('is not valid JSON')
})

it('stops as early in the delivery of a webhook', () => {
  const request = { body: Buffer.from(`${list(3_000_000)}broken`), headers: {} }
  expect(() => eventOf({}, { scheme: {}, request }, {})).toThrow('exceeds the limit of 1000000 values')
})
