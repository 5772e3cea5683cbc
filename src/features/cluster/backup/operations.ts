/** The operation that takes a backup. */
import { z } from 'zod'
import { consistency } from '../../../operations/fields.ts'
import { defineOperation } from '../../../operations/operation.ts'
import { byteStream } from '../../../operations/streams.ts'

export const snapshotSave = defineOperation({
  name: 'snapshot.save',
  summary: 'Download a snapshot of the replicated state',
  method: 'GET',
  path: '/v1/snapshot',
  input: () => z.strictObject({ consistency }),
  output: byteStream,
  permission: 'admin',
  mutates: false,
  // It changes nothing, but it exports everything.
  audit: { isRecorded: true },
  description: 'A response that is shorter than its Content-Length is not a usable backup.',
})
