/** The operations on the files of runs. */
import { z } from 'zod'
import { consistency } from '../../../../operations/fields.ts'
import { defineOperation } from '../../../../operations/operation.ts'
import { byteStream, byteUpload } from '../../../../operations/streams.ts'

export const runDownload = defineOperation({
  name: 'run.download',
  summary: 'Download an output file of a step',
  method: 'GET',
  path: '/v1/runs/{id}/steps/{step}/files/{name}',
  input: () => z.strictObject({ id: z.string().max(256), step: z.string(), name: z.string(), consistency }),
  output: byteStream,
  permission: 'discover',
  mutates: false,
  audit: { fields: ({ id }) => ({ run: id }) },
  owned: { kind: 'run', field: 'id' },
})

const path = '/v1/step-files/{token}/{name}'
const signed = z.strictObject({ token: z.string().describe('The last part of `step.url`.'), name: z.string() })

export const stepFileGet = defineOperation({
  name: 'step-file.get',
  summary: 'Read a file of a running step through its signed URL',
  method: 'GET',
  path,
  input: signed,
  output: byteStream,
  permission: 'public',
  mutates: false,
})

export const stepFilePut = defineOperation({
  name: 'step-file.put',
  summary: 'Write an output file of a running step through its signed URL',
  method: 'PUT',
  path,
  input: () => signed.extend({ content: byteUpload }),
  body: { field: 'content', format: 'bytes' },
  output: () => z.object({ name: z.string(), bytes: z.int(), sha256: z.string() }),
  permission: 'public',
  mutates: true,
})
