/**
 * `server add` gives a command a sandbox, and keeps its users' data apart. A command in a node's file gets neither
 * unless its entry says so, and the node cannot choose for it: a sandbox or a new home would hide the files that it
 * has, and one process or many is wrong for some server. So an entry that has not made both choices is _incomplete_.
 * With authentication, its server serves only admins.
 */
import { isObject } from '../../std/is-object.ts'
import { shortList } from '../../std/text/short-list.ts'
import { newServerDefaults } from './server-defaults.ts'

type Entry = Readonly<Record<string, unknown>>

/** The two ways to complete an entry, as keys to write into it. */
export type Completions = {
  /** What `server add` would write. */
  readonly separate: Entry
  /** Only the missing choices, made so that the server keeps its files. */
  readonly shared: Entry
}

/** Null if the entry of a command is complete. `written` has its variables unexpanded, so that no advice shows one. */
export function completionsOf(values: Entry, written: Entry): Completions | null {
  const { sandbox = null, isolation = null, volume, placement } = values
  const choosesData = isolation !== null || Boolean(volume) || (isObject(placement) && placement['exclusive'] === true)
  if (sandbox !== null && choosesData) return null
  const confined = sandbox === null ? { sandbox: true } : {}
  const guards = { allowCommands: true, allowHosts: [] }
  const { keys } = newServerDefaults({ ...written, ...confined }, 'unknown', { authentication: true, guards })
  return {
    separate: { ...confined, ...keys },
    shared: { ...(sandbox === null && { sandbox: false }), ...(!choosesData && { isolation: 'shared' }) },
  }
}

/** For a caller who is no admin. */
export function incompleteEntryRefusal(server: string): string {
  return `server ${server} serves only admins until an admin completes its entry in the node's file; "quorate status" shows how`
}

/** `nodes` are those whose files have the entry so. */
export type IncompleteEntry = {
  readonly name: string
  readonly completions: Completions
  readonly nodes?: readonly string[]
}

/** One text of several lines for each set of entries that need the same keys. */
export function incompleteEntryWarnings(entries: readonly IncompleteEntry[]): string[] {
  const groups = Map.groupBy(entries, ({ completions }) => adviceFor(completions))
  return Array.from(groups, ([advice, same]) => {
    const names = [...new Set(same.map(({ name }) => name))].sort()
    const nodes = [...new Set(same.flatMap((each) => each.nodes ?? []))].sort()
    const subject = names.length === 1 ? `server ${names.join()} serves` : `servers ${shortList(names)} serve`
    const place = nodes.length === 0 ? '' : ` in the file of ${shortList(nodes)}`
    return `with authentication, ${subject} only admins, because ${names.length === 1 ? 'its' : 'each'} entry${place} ${advice}`
  })
}

function adviceFor({ separate, shared }: Completions): string {
  const [lacksSandbox, lacksData] = ['sandbox' in shared, 'isolation' in shared]
  const questions = [lacksSandbox && 'whether it has a sandbox', lacksData && 'whose data it keeps']
  const sharing = [lacksData && 'its data', lacksSandbox && "its view of the machine, with the node's secrets"]
  return [
    `does not say ${questions.filter(Boolean).join(', or ')}. Set one of these blocks in the entry.`,
    '# As "server add" would. The server may no longer see the files that it has now.',
    ...yamlLines(separate),
    `# Or keep its files. All users then share ${sharing.filter(Boolean).join(' and ')}.`,
    ...yamlLines(shared),
  ].join('\n')
}

/** One line for each key, so that a block can be pasted at any depth. */
function yamlLines(keys: Entry): string[] {
  return Object.entries(keys).map(([key, value]) => `${flowOf(key)}: ${flowOf(value)}`)
}

function flowOf(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(flowOf).join(', ')}]`
  if (isObject(value)) return `{ ${yamlLines(value).join(', ')} }`
  const isWord = typeof value === 'string' && /^(?!(?:true|false|null)$)[a-z][\w.-]*$/i.test(value)
  return isWord ? value : JSON.stringify(value)
}
