/**
 * Validates the entries of servers that the library runs without a node, and refuses the keys that only a node can
 * honour.
 */
import { parseServerEntry } from '../../config/server-entry.ts'
import type { Environment } from '../../config/variables.ts'
import type { ConfiguredServer } from '../../model/server/configured-server.ts'
import type { Naming } from '../../model/server/naming.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Log } from '../../std/log/log.ts'

/** Ignoring one of these would leave a server less confined, limited or durable than its entry says. */
const nodeKeys = [
  // It implies a sandbox, and the error must name the key that was written.
  'listen',
  'sandbox',
  'volume',
  'package',
  'oauth',
  'pinning',
  'placement',
  'fallback',
  'retry',
  'rateLimit',
  'concurrencyMax',
  'queueMax',
  'forwardHeaders',
  'identityHeaders',
  'publicValues',
]

/** Reads an `mcpServers` entry that runs without a node. Undefined if it is disabled. */
export function serverOf(name: string, entry: unknown, env: Environment, log: Log): ConfiguredServer | undefined {
  const { server, config, written, warnings } = parseServerEntry(name, entry, {
    env,
    allowEnv: Object.keys(env),
    mayNameFiles: true,
  })
  if (config.disabled) return undefined
  const key = nodeKeys.find((each) => Boolean(written[each]))
  if (key !== undefined || server.credentials !== undefined || /\$\{credential:/.test(JSON.stringify(written))) {
    const subject = key === undefined ? 'a stored credential' : `"${key}"`
    throw new OperatingError('bad-request', `server "${name}": ${subject} needs a node; remove it, or use createNode`)
  }
  for (const warning of warnings) log.warn('config-warning', { server: name, warning })
  return server
}

export function namingOf(caller: string, { naming = 'always' }: { readonly naming?: Naming }): Naming {
  if (['always', 'conditional', 'never'].includes(naming)) return naming
  throw new TypeError(`${caller}: naming must be "always", "conditional" or "never"`)
}
