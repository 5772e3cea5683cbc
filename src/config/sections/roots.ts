/** The `roots` key of a server. */
import path from 'node:path'
import { z } from 'zod'
import { isRootsMode, type RootsSetting } from '../../model/server/roots.ts'
import { structure } from '../keys.ts'

const rootsMax = 256

const isRoot = (value: unknown): boolean => typeof value === 'string' && path.isAbsolute(value) && !value.includes('\0')

const setting = z.custom<RootsSetting>(
  (value) => isRootsMode(value) || (Array.isArray(value) && value.length <= rootsMax && value.every(isRoot)),
)

export const rootsKey = structure(setting.nullable().default(null), {
  about:
    'the MCP roots that the server gets; if omitted, none for a server on the node with authentication on, or else client',
  expected: `client, none, or a list of at most ${rootsMax} absolute paths, for example [/srv/files]`,
})
