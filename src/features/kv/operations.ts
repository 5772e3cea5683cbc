/** Operations on the replicated key-value store. */
import { z } from 'zod'
import { consistency } from '../../operations/fields.ts'
import { defineOperation } from '../../operations/operation.ts'
import { pageInput, pageOutput } from '../../operations/paging.ts'
import { rawJson } from '../../operations/raw-json.ts'
import { eventStream } from '../../operations/streams.ts'

const loneSurrogate = /\p{Surrogate}/u
const key = z
  .string()
  .min(1, 'the key is empty')
  .refine((text) => !loneSurrogate.test(text), 'expected well-formed Unicode')
const ifRevision = z
  .int()
  .min(0)
  .optional()
  .describe('Apply only if the key has this revision; 0 means that it must not exist.')
const entry = z.object({ key: z.string(), value: rawJson, revision: z.int() })
const written = z.object({ key: z.string(), revision: z.int() })

export const kvGet = defineOperation({
  name: 'kv.get',
  summary: 'Read a key from the replicated key-value store',
  method: 'GET',
  path: '/v1/kv/{key}',
  input: () => z.strictObject({ key, consistency }),
  output: entry,
  permission: 'read',
  mutates: false,
  drain: 'refuse',
  deadline: true,
  tool: { name: 'get_state', tier: 'read' },
})

export const kvPut = defineOperation({
  name: 'kv.put',
  summary: 'Write a JSON value to the replicated key-value store',
  method: 'PUT',
  path: '/v1/kv/{key}',
  input: () => z.strictObject({ key, value: rawJson, ifRevision }),
  output: written,
  permission: 'operate',
  mutates: true,
  drain: 'wait',
  deadline: true,
  idempotencyKey: true,
  headers: { ifRevision: 'If-Match' },
  body: { field: 'value', format: 'json' },
  rawFields: ['value'],
  tool: { name: 'set_state', tier: 'all' },
})

export const kvDelete = defineOperation({
  name: 'kv.delete',
  summary: 'Delete a key from the replicated key-value store',
  method: 'DELETE',
  path: '/v1/kv/{key}',
  input: () => z.strictObject({ key, ifRevision }),
  output: written,
  permission: 'operate',
  mutates: true,
  drain: 'wait',
  deadline: true,
  idempotencyKey: true,
  headers: { ifRevision: 'If-Match' },
  tool: { name: 'delete_state', tier: 'all' },
})

export const kvList = defineOperation({
  name: 'kv.list',
  summary: 'List keys and values in byte order',
  method: 'GET',
  path: '/v1/kv',
  input: () => z.strictObject({ prefix: z.string().default(''), ...pageInput, consistency }),
  output: () => z.object({ entries: z.array(entry), revision: z.int(), ...pageOutput }),
  permission: 'read',
  mutates: false,
  drain: 'refuse',
  deadline: true,
})

export const kvWatch = defineOperation({
  name: 'kv.watch',
  summary: 'Stream changes to the keys that match a pattern',
  method: 'GET',
  path: '/v1/kv',
  input: () =>
    z.strictObject({
      watch: z.string().min(1, 'the pattern is empty; use * for every key').describe('`*` matches any characters.'),
      from: z.int().min(1).optional().describe('The first revision to send. Default: the next change.'),
      lastEventId: z.int().min(0).optional().describe('Resume after this event. Overrides `from`.'),
    }),
  output: eventStream,
  permission: 'read',
  mutates: false,
  drain: 'refuse',
  description: 'Sends `open`, then `put` and `delete` with the revision as the event id, and `progress` while idle.',
  selectedBy: 'watch',
  headers: { lastEventId: 'Last-Event-ID' },
})
