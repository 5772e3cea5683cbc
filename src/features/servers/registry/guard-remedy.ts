import { isDevNode } from '../../../config/dev-files.ts'
import type { Config } from '../../../config/schema.ts'

/** Tells an operator how to change the guard that a violation names. That depends on how the node was started. */
export function guardRemedy(
  violation: string,
  config: Pick<Config, 'cluster'>,
  configFile: string | undefined,
): string {
  if (!violation.includes('registry.')) return ''
  if (isDevNode(config))
    return violation.includes('registry.allowCommands')
      ? '; restart the cluster with "quorate dev --allow-commands", or in a clone with "npm start -- --allow-commands"'
      : '; set it in a file, and restart the cluster with "quorate dev --config FILE"'
  if (configFile === undefined) return '; set it in a file, and restart the node with "quorate start --config FILE"'
  return `; set it in ${configFile} and in the files of the other nodes, then run "quorate config reload --all"`
}
