/** Reads the entry of one server from the file given to `server add --file` or `server update --file`. */
import { readFile } from 'node:fs/promises'
import { MapEditor, type Diagnostics } from '../../config/dialects/editor.ts'
import { legalServerName, normalizeConfig } from '../../config/dialects/normalize.ts'
import type { ServerJsonOptions } from '../../config/dialects/server-json.ts'
import { formatOf, parseDocument, parseTree, type Format } from '../../config/document/parse.ts'
import { keyText, type Diagnostic } from '../../config/document/tree.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { decodeText } from '../../std/decode-text.ts'
import { isObject } from '../../std/is-object.ts'
import { argumentText } from '../command.ts'
import { say, warn, type Terminal } from '../printers/terminal.ts'

type Entry = Record<string, unknown>
type Wanted = { readonly name: string; readonly file: string }

/** The keys under which clients list their servers. */
const serverSections = ['mcpServers', 'servers', 'mcp_servers', 'context_servers', 'mcp', 'extensions']

/** The file holds one entry, a client's servers with one of that name, or the MCP registry's description of a server. */
export async function entryFromFile(terminal: Terminal, wanted: Wanted, options: ServerJsonOptions): Promise<Entry> {
  const { name, file } = wanted
  const unreadable = (cause: unknown): never => {
    throw new OperatingError('bad-request', `cannot read ${file}`, { cause })
  }
  const text =
    file === '-' ? await argumentText(terminal, file) : await readFile(file).then(decodeText).catch(unreadable)
  const document = parse(file, text, formatOf(file))
  const { entryFromServerJson, isServerJson } = await import('../../config/dialects/server-json.ts')
  if (isServerJson(document)) {
    const { entry, note } = entryFromServerJson(document, options)
    say(terminal, note)
    return entry
  }
  if (options.from !== undefined || options.inputs.size > 0)
    throw new OperatingError('bad-request', `--from and --input apply to a server.json, which ${file} is not`)
  if (!isObject(document)) throw new OperatingError('bad-request', `${file} has no entry for server "${name}"`)
  return serverSections.some((key) => key in document) ? fromClientFile(terminal, wanted, text) : document
}

export function parse(origin: string, text: string, format: Format): unknown {
  const { value, problems } = parseDocument(text, { format })
  if (problems.length === 0) return value
  throw new OperatingError('bad-request', problems.map(({ line, text }) => `${origin}:${line}: ${text}`).join('\n'))
}

/** Translates the whole file, so that restrictions outside the entry apply. Mistakes in other entries do not matter. */
function fromClientFile(terminal: Terminal, { name, file }: Wanted, text: string): Entry {
  const { tree } = parseTree(text, formatOf(file))
  const found: Diagnostics = { problems: [], warnings: [] }
  const root = tree.kind === 'map' ? new MapEditor(tree, [], found) : undefined
  if (root !== undefined) normalizeConfig(root, file)
  const servers = root?.child('mcpServers')
  const entry = servers?.value(name)
  const concernsEntry = ({ path }: Diagnostic): boolean =>
    path.slice(1, 3).some((step) => legalServerName(String(step)) === name)
  const describe = ({ line, path, text: reason }: Diagnostic): string => `${file}:${line}: ${keyText(path)}: ${reason}`
  const problems = found.problems.filter((problem) => !isObject(entry) || concernsEntry(problem))
  if (problems.length > 0) throw new OperatingError('bad-request', problems.map(describe).join('\n'))
  for (const warning of found.warnings.filter(concernsEntry)) warn(terminal, describe(warning))
  if (isObject(entry)) return entry
  const names = servers?.names().join(', ') || 'none'
  throw new OperatingError('bad-request', `${file} has no entry for server "${name}"; its servers are ${names}`)
}
