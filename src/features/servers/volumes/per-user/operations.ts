/**
 * Operations on the volumes of users. They share the routes of a server's volume, and the parameter `user` selects
 * them.
 */
import { z } from 'zod'
import { namesOutput } from '../../../../operations/fields.ts'
import { defineOperation, type AuditRule, type View } from '../../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../../operations/paging.ts'
import { byteStream, byteUpload } from '../../../../operations/streams.ts'
import { volumeSummary } from '../operations.ts'

export const everyUser = '*'

const userVolume = volumeSummary.extend({
  name: z.string().describe("The server's name."),
  user: z.string().describe('The principal.'),
  owner: z.string().describe("The id of the user's credential. A later key of the same name has another."),
  isActive: z.boolean().describe('False if the credential has expired or is no longer configured.'),
})
export type UserVolumeView = View<typeof userVolume>

const user = z.string().min(1).describe('A principal, its name, or the `owner` of a volume.')
const userOrAll = user.describe('A principal, its name, the `owner` of a volume, or `*` for all users.')
const named = z.strictObject({ name: z.string(), user })
const principals = { field: 'user', keepsUnknown: true } as const
const audit: AuditRule = {
  isRecorded: true,
  fields: (input) => ({ target: `${String(input['name'])}/${String(input['user'])}` }),
}
/** A volume can hold the server's secrets and its code, so even its own user needs `admin`. */
const forAdmins = {
  path: '/v1/servers/{name}/volume',
  selectedBy: 'user',
  permission: 'admin',
  needsPermissionItself: true,
  principals,
  audit,
} as const

export const userVolumeList = defineOperation({
  name: 'user-volume.list',
  summary: 'List the volumes of users',
  description: 'Anyone but an admin can list only their own.',
  method: 'GET',
  path: '/v1/volumes',
  selectedBy: 'user',
  input: () =>
    z.strictObject({ user: userOrAll, name: z.string().optional().describe('Only this server.'), ...pageInput }),
  output: () => z.object({ volumes: z.array(userVolume), ...namesOutput, ...pageOutput }),
  permission: 'use',
  mutates: false,
  principals: { ...principals, shownIn: ({ volumes }) => volumes.map((volume) => volume.user) },
})

export const userVolumeExport = defineOperation({
  ...forAdmins,
  name: 'user-volume.export',
  summary: "Download a user's volume as a tar stream",
  method: 'GET',
  input: named,
  output: byteStream,
  mutates: false,
})

export const userVolumeImport = defineOperation({
  ...forAdmins,
  name: 'user-volume.import',
  summary: "Replace a user's volume with a tar stream",
  description: "A name stands for its active credential. The user's process is restarted on the new content.",
  method: 'PUT',
  input: () => named.extend({ archive: byteUpload }),
  query: ['user'],
  body: { field: 'archive', format: 'bytes' },
  output: userVolume,
  mutates: true,
})

export const userVolumeDelete = defineOperation({
  ...forAdmins,
  name: 'user-volume.delete',
  summary: "Delete a user's volume",
  description: 'With `*`, it deletes those of all users, unless the server is using them.',
  method: 'DELETE',
  input: () => named.extend({ user: userOrAll }),
  output: () => z.object({ name: z.string(), deleted: z.int().describe('The number of volumes.') }),
  mutates: true,
})
