/** The operation that receives a server's code. */
import { z } from 'zod'
import { envFilesMax, programsMax } from '../../../../model/server/upload.ts'
import { defineOperation } from '../../../../operations/operation.ts'
import { byteUpload } from '../../../../operations/streams.ts'

export const serverUpload = defineOperation({
  name: 'server.upload',
  summary: "Store an archive with a server's code",
  description:
    'The body is a tar, tar.gz or zip file. If everything is in one folder, that folder becomes the top. An entry runs in a copy of the upload when its `package.upload` is the `digest`. Needs registry.allowCommands.',
  method: 'POST',
  path: '/v1/packages',
  query: ['program', 'install', 'include'],
  input: () =>
    z.strictObject({
      archive: byteUpload,
      program: z
        .array(z.string().max(1024))
        .max(programsMax)
        .optional()
        .describe('Files that the command will run. The response warns of each one that is missing.'),
      install: z
        .boolean()
        .optional()
        .describe('The entry will have `package.install`, so the response does not warn of missing dependencies.'),
      include: z
        .array(z.string().max(1024))
        .max(envFilesMax)
        .optional()
        .describe('The `.env` files to keep, by their paths from the top. Any other is left out.'),
    }),
  body: { field: 'archive', format: 'bytes' },
  output: () =>
    z.object({
      digest: z.string().describe('The same for the same content, whatever the format of the archive.'),
      fingerprint: z.string().describe('A hash of the paths and bytes of its files.'),
      bytes: z.int().describe('The size of the stored archive.'),
      files: z.int(),
      warnings: z.array(z.string()).describe('What is likely to keep the server from working, or to expose a secret.'),
      manifest: z
        .string()
        .optional()
        .describe('The text of `manifest.json`, if the archive is a zip file with one at its top.'),
      hasEnvironment: z
        .boolean()
        .optional()
        .describe('True if the upload has a `.venv` with its own Python, which `package.install` would not use.'),
    }),
  status: 201,
  permission: 'operate',
  mutates: true,
  audit: { fields: (_, output) => ({ target: (output as { digest?: string } | undefined)?.digest }) },
})
