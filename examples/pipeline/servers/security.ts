/** The security server: an access log, deployment grants and encryption. */
import { readFileSync, writeFileSync } from 'node:fs'
import { z } from 'zod'
import { encrypt } from '../encryption.ts'
import { fileTool, serve, tool, workspace } from './shared.ts'

const file = { path: z.string() }

await serve('security', [
  tool('log_access', 'Record who read a resource.', { subject: z.string(), resource: z.string() }, (entry, id) =>
    workspace.create(`access-log/${id}.json`, { ...entry, at: new Date().toISOString() }),
  ),
  tool('authorize', 'Grant permission to deploy.', { subject: z.string() }, (grant, id) =>
    workspace.create(`grants/${id}.json`, grant),
  ),
  tool('revoke', 'Revoke a grant.', file, ({ path }) => workspace.remove(path)),
  fileTool(
    'encrypt_file',
    'Write an encrypted copy of a file.',
    { from: z.string(), to: z.string() },
    ({ from, to }) => {
      const encrypted = encrypt(workspace, readFileSync(from))
      writeFileSync(to, encrypted)
      return { bytes: encrypted.length }
    },
  ),
])
