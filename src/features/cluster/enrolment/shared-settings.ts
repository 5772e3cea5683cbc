/**
 * Chooses what a joining node gets from a member's file: the settings that describe the cluster. Those that describe a
 * machine stay behind, such as paths, labels, servers and the audit log's. So do the roles, the issuer and the policies,
 * which the cluster replicates by itself.
 */
import type { LoadedConfig } from '../../../config/load.ts'
import { valueAt } from '../../../config/values.ts'
import { isMachineKey } from '../../../model/identity/machine-key.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { isObject } from '../../../std/is-object.ts'

const sharedSections = [
  'http',
  'consensus',
  'gossip',
  'autopilot',
  'mcp',
  'registry',
  'orchestration',
  'workflows',
  'gather',
  'query',
] as const
const sharedAuthKeys = ['authorizationServer', 'staleMaxMs'] as const
/** The response to a join must also hold the secret and the certificates. */
const settingsBytesMax = 24 * 1024

export function sharedSettings({ config, written }: Pick<LoadedConfig, 'config' | 'written'>): Record<string, unknown> {
  const apiKeys = config.auth.apiKeys
    .filter(({ name, roles }) => roles.includes('admin') && !isMachineKey(name))
    .map(({ name, key, sha256, roles }) => ({ name, sha256: sha256 ?? sha256Hex(key?.trim() ?? ''), roles }))
  if (apiKeys.length === 0)
    throw new OperatingError(
      'not-configured',
      "a node starts only with a key in its own file, but this member's file has no admin key to pass on; add one to auth.apiKeys, and reload it",
    )
  // A variable in these may hold a secret, which must not end up in a file.
  const auth = sharedAuthKeys
    .map((key) => [key, valueAt(written, ['auth', key])])
    .filter(([, value]) => !hasVariable(value))
  const sections = sharedSections.map((section) => [section, withValues(written[section], config[section])])
  const text = JSON.stringify({ ...Object.fromEntries(sections), auth: { apiKeys, ...Object.fromEntries(auth) } })
  if (Buffer.byteLength(text) > settingsBytesMax)
    throw new OperatingError(
      'too-large',
      `the settings for the new node exceed ${settingsBytesMax / 1024} KiB; shorten the lists in this member's file`,
    )
  return JSON.parse(text) as Record<string, unknown>
}

/** The new machine has other variables, so it gets the values that they have here. */
function withValues(written: unknown, loaded: unknown): unknown {
  if (!hasVariable(written)) return written
  if (!isObject(written)) return hasVariable(loaded) ? undefined : loaded
  return Object.fromEntries(
    Object.entries(written).map(([key, value]) => [key, withValues(value, valueAt(loaded, [key]))]),
  )
}

function hasVariable(value: unknown): boolean {
  return JSON.stringify(value ?? null).includes('${')
}
