/**
 * Recognizes an entry that `quorate connect` may have written: it runs the bridge with the saved login, and with
 * nothing else.
 */
import type { ToolChoice } from '../../model/server/tool-choice.ts'
import { isObject } from '../../std/is-object.ts'
import { launcherName } from './bridge-command.ts'

export type OwnEntry = ToolChoice & {
  /** The nodes' base URLs, in the entry's order. */
  readonly urls: readonly string[]
  /** Undefined for `/mcp`. */
  readonly group: string | undefined
}

export function ownEntry(entry: unknown): OwnEntry | undefined {
  if (!isObject(entry) || JSON.stringify([entry['env'], entry['environment'], entry['env_vars']]).match(namesKey))
    return undefined
  const words = [entry['command'], entry['args'] ?? []].flat().map(String)
  const start = words.indexOf('stdio')
  const script = (words[start - 1] ?? '').replaceAll('\\', '/')
  if (!script.endsWith('/dist/cli/main.js') && !script.endsWith(`/quorate/${launcherName}`)) return undefined
  const [, list, servers, search] = bridgeArguments.exec(words.slice(start).join(' ')) ?? []
  const endpoints = (list ?? '').split(',').map((url) => /^(.+)\/mcp(?:\/group\/([^/]+))?$/.exec(url))
  const group = endpoints[0]?.[2]
  if (endpoints.some((endpoint) => endpoint === null || endpoint[2] !== group)) return undefined
  const urls = endpoints.map((endpoint) => endpoint?.[1] ?? '')
  return { urls, group, servers: servers?.split(',') ?? null, search: search !== undefined }
}

const namesKey = /"QUORATE_API_KEY"/
const bridgeArguments = /^stdio --url (\S+)(?: --servers (\S+))?( --search)?$/
