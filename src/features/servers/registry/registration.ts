import { homedir } from 'node:os'
import path from 'node:path'
import type { Config } from '../../../config/schema.ts'
import { parseServerEntry, type ServerEntry } from '../../../config/server-entry.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { redacted } from '../../../model/secrets.ts'
import { toPolicy } from '../../../model/server/server-policy.ts'
import type { Sealer } from '../../../state/sealer.ts'
import { guardViolation, pathsOutside, requirementsOf, type Guards, type Requirements } from './core/guards.ts'
import type { Registration } from './state/registry.ts'
import { withoutQueryValues } from '../../../model/secrets.ts'

/**
 * What is needed to convert between an `mcpServers` entry from the API and its replicated form, a `Registration`. The
 * entry must pass this node's guards, which are its `registry.*` settings (core/guards.ts).
 */
export type RegistrationContext = {
  readonly config: Pick<Config, 'registry' | 'orchestration'>
  readonly env: Readonly<Record<string, string | undefined>>
  readonly sealer: Pick<Sealer, 'seal' | 'open' | 'onUnlocked'>
  /** A suffix for the message of a guard violation. */
  readonly remedyFor?: ((violation: string, paths: readonly string[]) => string) | undefined
}

type Checked = ServerEntry & { readonly requirements: Requirements }

/** Throws `bad-request` for an invalid entry and `denied` for one that the guards refuse. */
export function checkEntry(name: string, entry: unknown, context: RegistrationContext): Checked {
  const { config, env } = context
  const { allowEnv } = config.registry
  try {
    const parse = (given: unknown): ServerEntry =>
      parseServerEntry(name, given, { env, allowEnv, orchestration: config.orchestration })
    const parsed = confined(parse(entry), config.registry, parse)
    const exposed = unsealedKeys.find((key) => hasVariable(parsed.written[key]))
    if (exposed !== undefined)
      throw new OperatingError(
        'bad-request',
        `${exposed}: variables are not allowed here, because this setting is not secret; write the value itself`,
      )
    const references = JSON.stringify(parsed.written).matchAll(/\$\{(?:env:)?(\w+)/g)
    const used = new Set([...references].map(([, variable]) => variable))
    const variables = allowEnv.filter((variable) => used.has(variable))
    const requirements = {
      ...markSecretHosts(requirementsOf(parsed.server, variables), parsed.written),
      ...(parsed.written['sandbox'] === false && { sandbox: false as const }),
    }
    const violation = guardViolation(requirements, guardsOf(config))
    const { read = [], write = [] } = parsed.server.sandbox ?? {}
    const paths = pathsOutside([...read, ...write], guardsOf(config).allowPaths ?? [])
    if (violation !== null)
      throw new OperatingError(
        'denied',
        `this node refuses server "${name}": ${violation}${context.remedyFor?.(violation, paths) ?? ''}`,
      )
    return { ...parsed, requirements }
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error
    const { message, ...rest } = hideVariables(
      { message: error.message, ...(error.details && { details: error.details }) },
      context,
    )
    throw new OperatingError(error.code, message, rest)
  }
}

/** A relative path in `allowPaths` also allows its absolute form. */
export function guardsOf({ registry }: Pick<Config, 'registry'>): Guards {
  const { allowPaths } = registry
  const absolute = allowPaths.map((each) => path.resolve(each.replace(/^~(?=\/|$)/, () => homedir())))
  return { ...registry, allowPaths: [...new Set([...allowPaths, ...absolute])] }
}

/** Gives a command the sandbox that this node requires, and the bounds that the sandbox must keep. */
function confined(given: ServerEntry, guards: Config['registry'], parse: (entry: unknown) => ServerEntry): ServerEntry {
  const { allowCommands, allowPaths, allowHosts } = guards
  const getsDefault =
    allowCommands === 'sandboxed' && given.server.link.kind === 'stdio' && (given.written['sandbox'] ?? null) === null
  const entry = getsDefault ? { ...parse({ ...given.written, sandbox: true }), warnings: given.warnings } : given
  const { link, sandbox } = entry.server
  if (link.kind !== 'stdio' || !sandbox) return entry
  const sandboxBounds = { allowPaths, allowHosts, allowsAnyProgram: allowCommands === true }
  return { ...entry, server: { ...entry.server, link: { ...link, sandboxBounds } } }
}

/** Settings that are replicated as plain text, and that would stop working if they were masked. */
const unsealedKeys = ['placement', 'groups', 'tools', 'allow', 'deny', 'healthCheck', 'listen', 'sandbox', 'package']

function hasVariable(value: unknown): boolean {
  return /(?<!\$)\$\{/.test(JSON.stringify(value ?? null))
}

/** URL parsing lowercases and cuts a variable's value, so `hideVariables` would not recognize it in a host name. */
function markSecretHosts(requirements: Requirements, written: ServerEntry['written']): Requirements {
  if (!hasVariable(written)) return requirements
  const text = JSON.stringify(written).toLowerCase()
  return {
    ...requirements,
    hosts: requirements.hosts.map((host) => ({ ...host, isSecret: !text.includes(host.name) })),
  }
}

export async function toRegistration(entry: Checked, context: RegistrationContext): Promise<Registration> {
  const { server, written, requirements } = entry
  const { loadBalancing, circuitBreaker, retry } = entry.config
  const { domains, capabilities, metadata, ...policy } = toPolicy(server)
  // The health check takes its path from the sealed entry.
  const { path } = policy.healthCheck
  const healthCheck = { ...policy.healthCheck, path: path && withoutQueryValues(path) }
  return {
    sealed: await context.sealer.seal(JSON.stringify(written), `server/${server.name}`),
    policy: { ...policy, healthCheck, ...hideVariables({ domains, capabilities, metadata }, context) },
    overrides: { loadBalancing, circuitBreaker, retry },
    requirements,
  }
}

/** The entry as it was written, with `${NAME}` unexpanded. */
export function openEntry(
  name: string,
  { sealed }: Registration,
  { sealer }: RegistrationContext,
): ServerEntry['written'] {
  try {
    return JSON.parse(sealer.open(sealed, `server/${name}`)) as ServerEntry['written']
  } catch (cause) {
    if (!(cause instanceof OperatingError)) throw cause
    const message = `cannot decrypt the definition of server "${name}"; use the cluster secret that "quorate status" names, or, after a restore with --discard-secrets, remove the server and add it again`
    throw new OperatingError(cause.code, message, { cause })
  }
}

/** Keeps the values of allowed variables out of text that API callers can read. Short values are not secrets. */
function hideVariables<Value>(value: Value, { config, env }: RegistrationContext): Value {
  const secrets = config.registry.allowEnv.map((name) => env[name] ?? '').filter(({ length }) => length >= 8)
  const hide = (text: string): string => secrets.reduce((rest, secret) => rest.replaceAll(secret, redacted), text)
  return JSON.parse(JSON.stringify(value), (_, each: unknown) =>
    typeof each === 'string' ? hide(each) : each,
  ) as Value
}
