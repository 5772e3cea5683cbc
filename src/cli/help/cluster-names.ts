/** Fetches the names that an argument or option can take, for completion and suggestions. */
import type { Argument, Command, Option } from 'commander'
import type { ApiClient, CallOptions } from '../../api/client/client.ts'
import { groupList } from '../../features/clients/groups/operations.ts'
import { promptList, toolList } from '../../features/clients/tools/operations.ts'
import { nodeList } from '../../features/cluster/membership/operations.ts'
import { keyList } from '../../features/security/access/operations.ts'
import { credentialList } from '../../features/security/credentials/named/operations.ts'
import { serverList } from '../../features/servers/management/operations.ts'
import { runList, workflowList } from '../../features/workflows/api/operations.ts'
import { makeClient } from '../client.ts'
import type { Terminal } from '../printers/terminal.ts'

type Source = (client: ApiClient, options: CallOptions) => Promise<readonly string[]>

const page = { limit: 1000 }
const names = (items: readonly { readonly name: string }[]): string[] => items.map(({ name }) => name)
const ids = (items: readonly { readonly id: string }[]): string[] => items.map(({ id }) => id)

const sources = {
  server: async (client, options) => names((await client.call(serverList, { all: true }, options)).servers),
  tool: async (client, options) => names((await client.call(toolList, {}, options)).tools),
  prompt: async (client, options) => names((await client.call(promptList, {}, options)).prompts),
  group: async (client, options) => names((await client.call(groupList, page, options)).groups),
  workflow: async (client, options) => names((await client.call(workflowList, page, options)).workflows),
  run: async (client, options) => ids((await client.call(runList, { limit: 20 }, options)).runs),
  node: async (client, options) => ids((await client.call(nodeList, {}, options)).members),
  key: async (client, options) => names((await client.call(keyList, page, options)).keys),
  credential: async (client, options) => names((await client.call(credentialList, page, options)).credentials),
} satisfies Record<string, Source>

export type NameKind = keyof typeof sources

/** These commands take a name that does not exist yet. */
const creating = new Set(['add', 'create', 'set', 'add-learner'])
const waitMs = 1500

/** `<server>` and `--server` name a server. `<name>` and `<id>` name what their top-level command manages. */
export function kindOf(command: Command, parameter: Argument | Option): NameKind | undefined {
  const name = parameter.name()
  if (isKind(name)) return name === 'key' ? undefined : name
  if (parameter !== command.registeredArguments[0] || creating.has(command.name())) return undefined
  let top = command
  while (top.parent?.parent) top = top.parent
  const noun = top.name() === 'raft' ? 'node' : top.name()
  return ['name', 'name|file', 'id'].includes(name) && isKind(noun) ? noun : undefined
}

function isKind(name: string): name is NameKind {
  return Object.hasOwn(sources, name)
}

/** Asks with the caller's own rights. Empty on any failure, because the names are only a convenience. */
export async function clusterNames(
  terminal: Terminal,
  kind: NameKind,
  url: string | undefined,
): Promise<readonly string[]> {
  let client: ApiClient | undefined
  try {
    client = makeClient(terminal, url)
    return await sources[kind](client, { signal: AbortSignal.timeout(waitMs) })
  } catch {
    return []
  } finally {
    await client?.close()
  }
}
