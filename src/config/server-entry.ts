/** Validates one `mcpServers` entry that arrived through the API or the library. Never reads a file. */
import type { ConfiguredServer } from '../model/server/configured-server.ts'
import { OperatingError } from '../model/operating-error.ts'
import { checkServer } from './check-server.ts'
import { normalizeServer } from './dialects/server.ts'
import { treeOf } from './document/parse.ts'
import { omitUnsetVariables } from './pass-through.ts'
import { orchestrationSection, type OrchestrationConfig } from './sections/orchestration.ts'
import { rejectTlsFiles } from './sections/server-tls.ts'
import type { ServerConfig } from './server-schema.ts'
import { resolveServer } from './servers.ts'
import { problemsShownMax, problemText, Source } from './source.ts'
import { validateServers } from './validate.ts'
import { valueAt } from './values.ts'
import type { Environment } from './variables.ts'

export type ServerEntryOptions = {
  readonly env?: Environment
  /** The only variables of `env` that the entry may refer to. Default: none. */
  readonly allowEnv?: readonly string[]
  readonly orchestration?: OrchestrationConfig
  /** The entry's author can read the node's files anyway, so `tls` may name some. */
  readonly mayNameFiles?: boolean
}

export type ServerEntry = {
  readonly server: ConfiguredServer
  /** The entry with defaults and variables filled in. */
  readonly config: ServerConfig
  /** The entry with `${NAME}` unexpanded: the form to store and replicate. */
  readonly written: Readonly<Record<string, unknown>>
  readonly warnings: readonly string[]
}

/** Throws `bad-request` with one line per invalid field in `details.problems`. */
export function parseServerEntry(name: string, entry: unknown, options: ServerEntryOptions = {}): ServerEntry {
  const { env = {}, allowEnv = [], orchestration = orchestrationSection.parse({}) } = options
  const source = new Source({ kind: 'object' }, { env, allowed: allowEnv })
  const [config] = readEntry(source, name, entry) ? Object.values(validateServers(source) ?? {}) : []
  if (config !== undefined) {
    if (config.envFile !== null)
      source.reject(['mcpServers', name, 'envFile'], 'only allowed in a configuration file; use env')
    if (options.mayNameFiles !== true) rejectTlsFiles(['mcpServers', name], config, source)
    checkServer(name, config, orchestration, source)
  }
  if (config === undefined || source.problems.size > 0) {
    const problems = [...source.problems.values()]
      .slice(0, problemsShownMax)
      .map((problem) => problemText({ ...problem, path: problem.path.slice(2) }))
    throw new OperatingError('bad-request', `server ${JSON.stringify(name)}: ${problems.join('; ')}`, {
      details: { problems },
    })
  }
  const written = valueAt(source.written, ['mcpServers', name]) as ServerEntry['written']
  omitUnsetVariables(config, written, env)
  return { server: resolveServer(name, config, orchestration), config, written, warnings: source.warnings }
}

/** What an entry runs, in whichever client's spelling it says so. Nothing is validated. */
export function commandOf(entry: unknown): Readonly<Record<string, unknown>> {
  const source = new Source({ kind: 'object' }, { env: {}, allowed: [] })
  readEntry(source, 'server', entry)
  const keys = ['command', 'args', 'cwd', 'env'].map((key) => [
    key,
    valueAt(source.written, ['mcpServers', 'server', key]),
  ])
  return Object.fromEntries(keys.filter(([, value]) => value !== undefined))
}

/** Returns whether the entry is well-formed. */
function readEntry(source: Source, name: string, entry: unknown): boolean {
  return source.read(treeOf({ mcpServers: { [name]: entry ?? {} } }), (root) => {
    const server = root.child('mcpServers')?.child(name)
    if (server !== undefined) normalizeServer(server)
  })
}
