/** The operation that receives an OpenAPI document. */
import { z } from 'zod'
import { defineOperation } from '../../../operations/operation.ts'
import { byteUpload } from '../../../operations/streams.ts'

export const serverUploadDocument = defineOperation({
  name: 'server.upload-document',
  summary: 'Compile an OpenAPI document, and store its operations',
  description:
    'The body is the document, as JSON or YAML. An entry serves its operations when its `api.digest` is the `digest`. If none does, they are deleted after an hour.',
  method: 'POST',
  path: '/v1/api-documents',
  input: () => z.strictObject({ document: byteUpload }),
  body: { field: 'document', format: 'bytes' },
  output: () => z.object({ digest: z.string(), operations: z.int().describe('How many can be served.') }),
  status: 201,
  permission: 'operate',
  mutates: true,
  audit: { fields: (_, output) => ({ target: (output as { digest?: string } | undefined)?.digest }) },
})
