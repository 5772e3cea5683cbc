/**
 * A node that `create` or `join` runs in the foreground inherits their environment, whose `QUORATE_*` variables override
 * the node's file. So these commands must take the variables into account before they write anything.
 */
import path from 'node:path'
import { loadConfigObject } from '../../../config/load.ts'
import { variableName } from '../../../config/override.ts'
import type { Terminal } from '../../printers/terminal.ts'
import type { Place } from './place.ts'
import { badUsage } from './setup-options.ts'

type Setup = Pick<Place, 'dataDir' | 'isService'>

/** The cluster secret that the node will find in its environment. Throws `bad-config` if that is invalid. */
export function inheritedSecret({ env }: Pick<Terminal, 'env'>, { isService }: Setup): string | null {
  if (isService) return null
  const names = ['secret', 'secretFile'].map((key) => variableName(['cluster', key]))
  const inherited = Object.fromEntries(names.map((name) => [name, env[name]]))
  return loadConfigObject({}, { env: inherited, needsSecret: false }).config.cluster.secret
}

/** Refuses a variable with which the node would not find its data, or would not be the node that the data belongs to. */
export function refuseContradictions(
  { env }: Pick<Terminal, 'env'>,
  { dataDir, isService }: Setup,
  { id, clusterName }: { readonly id: string | null; readonly clusterName: string | null },
): void {
  if (isService) return
  const refuse = (key: readonly string[], written: string | null, normalize = (text: string): string => text): void => {
    const name = variableName(key)
    const value = env[name]
    if (value === undefined || written === null || normalize(value) === written) return
    throw badUsage(
      `${name} is set to ${JSON.stringify(value)}, but this node needs ${key.join('.')} to be ${JSON.stringify(written)}; unset the variable, and run this command again`,
    )
  }
  refuse(['node', 'id'], id)
  refuse(['cluster', 'name'], clusterName)
  refuse(['node', 'dataDir'], dataDir, (text) => path.resolve(text))
}
