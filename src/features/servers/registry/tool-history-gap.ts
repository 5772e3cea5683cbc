/** Says why a server has no history of its tools, so that silence does not read as "nothing has changed". */
import { isPersonal } from '../../../model/server/credential-references.ts'
import type { Registry } from './registry.ts'

/** Null if the history is kept, or if the registry has no such server. */
export function toolHistoryGap({ entries, state }: Pick<Registry, 'entries' | 'state'>, name: string): string | null {
  const entry = entries.get(name)
  if (entry === undefined) return null
  const gap = (reason: string): string => `no history is kept of the tools of server ${name}, because ${reason}`
  if (entry.source === 'mounted') return gap('a node has mounted it')
  if (entry.source === 'file') return gap("it is defined by a node's own configuration")
  if (isPersonal(entry.policy)) return gap('it is personal, and each account has its own list')
  return state.tables.tools.get(name)?.names === null ? gap('its list differs by caller or is too long') : null
}
