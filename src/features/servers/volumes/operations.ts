/** Operations on the volumes of servers. */
import { z } from 'zod'
import { timestamp } from '../../../operations/fields.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'
import { byteStream, byteUpload } from '../../../operations/streams.ts'

export const volumeSummary = z.object({
  bytes: z.int().describe('The size of the files at the last checkpoint.'),
  bytesMax: z.int().nullable().describe('Null if no server uses the volume any more.'),
  entries: z.int().describe('Files, directories and links.'),
  checkpointAt: timestamp.nullable().describe('When the content last changed.'),
  node: z.string().nullable().describe('The node that used the volume last.'),
  full: z.boolean(),
  problem: z.string().nullable().describe('Why checkpoints fail.'),
})
export type VolumeView = View<typeof volumeSummary>

export const userVolumesSummary = z.object({
  users: z.int().describe('The number of volumes.'),
  bytes: z.int().describe('The size of all their files.'),
  totalBytesMax: z.int().nullable().describe('Null if no server uses the volumes any more.'),
  bytesMax: z.int().nullable().describe("The limit of each user's volume."),
  entries: z.int(),
  checkpointAt: timestamp.nullable().describe('When the content of any last changed.'),
  full: z.int().describe('How many cannot store writes because of a limit.'),
  failing: z.int().describe('How many cannot store writes for another reason.'),
})
export type UserVolumesView = View<typeof userVolumesSummary>

const named = z.strictObject({ name: z.string() })
const namedVolume = volumeSummary.extend({ name: z.string() })
const path = '/v1/servers/{name}/volume'

export const volumeList = defineOperation({
  name: 'volume.list',
  summary: 'List the volumes, including those of removed servers',
  method: 'GET',
  path: '/v1/volumes',
  input: () => z.strictObject(pageInput),
  output: () =>
    z.object({
      volumes: z.array(namedVolume),
      userVolumes: z
        .array(userVolumesSummary.extend({ name: z.string() }))
        .optional()
        .describe('On the first page, the sums of each server that has volumes of users.'),
      ...pageOutput,
    }),
  permission: 'read',
  mutates: false,
})

export const volumeExport = defineOperation({
  name: 'volume.export',
  summary: "Download a server's volume as a tar stream",
  description: 'The archive is the last checkpoint, which includes every acknowledged write.',
  method: 'GET',
  path,
  input: named,
  output: byteStream,
  permission: 'admin',
  mutates: false,
  audit: { isRecorded: true },
})

export const volumeImport = defineOperation({
  name: 'volume.import',
  summary: "Replace a server's volume with a tar stream",
  description: 'The archive may be compressed with gzip. A running server is restarted on the new content.',
  method: 'PUT',
  path,
  input: () => named.extend({ archive: byteUpload }),
  body: { field: 'archive', format: 'bytes' },
  output: namedVolume,
  permission: 'admin',
  mutates: true,
})

export const volumeDelete = defineOperation({
  name: 'volume.delete',
  summary: 'Delete the volume of a removed or disabled server',
  method: 'DELETE',
  path,
  input: named,
  output: () => z.object({ name: z.string(), deleted: z.boolean() }),
  permission: 'admin',
  mutates: true,
})
