/** The operation with which the dashboard reads a server's file, by the same rules as `server add --file`. */
import { z } from 'zod'
import { serverFileLengthMax } from '../../../model/server/upload.ts'
import { defineOperation } from '../../../operations/operation.ts'

export const serverRead = defineOperation({
  name: 'server.read',
  summary: "Translate a client's or a publisher's file into an entry",
  description:
    "Takes an entry, a client's file, a `server.json`, an entry of Docker's MCP catalog, or the `manifest` that the upload of a bundle has returned. It registers nothing.",
  method: 'POST',
  path: '/v1/server-files',
  input: () =>
    z.strictObject({
      text: z.string().max(serverFileLengthMax),
      file: z.string().max(255).optional().describe("The file's name, which tells JSON, YAML and TOML apart."),
      upload: z.string().max(64).optional().describe('The digest of the bundle whose manifest the text is.'),
      name: z.string().max(200).optional().describe('The server to take from a file with several.'),
      from: z
        .string()
        .max(300)
        .optional()
        .describe('The part of a `server.json`: remote, npm, pypi, oci, or the name of a package.'),
      inputs: z.record(z.string(), z.array(z.string()).max(100)).optional().describe('The values of its settings.'),
    }),
  output: () =>
    z.object({
      name: z.string().describe('What the file calls the server. Empty if it does not say.'),
      entry: z.record(z.string(), z.unknown()).nullable().describe('Null while a setting is missing.'),
      settings: z.array(
        z.object({
          name: z.string(),
          description: z.string(),
          isRequired: z.boolean(),
          isSecret: z.boolean(),
          isList: z.boolean(),
          default: z.string().nullable(),
          isMissing: z.boolean(),
        }),
      ),
      notes: z.array(z.string()),
      warnings: z.array(z.string()),
    }),
  permission: 'operate',
  mutates: false,
  audit: { hidesArguments: true },
})
