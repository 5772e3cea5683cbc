/** Reads a group that arrives through the API, with the rules of the configuration. It expands no variables. */
import { parseDocumentOffThread } from '../../../config/document/thread.ts'
import { keyText, type Diagnostic } from '../../../config/document/tree.ts'
import { checkGroups } from '../../../config/sections/groups.ts'
import { problemsShownMax, Source } from '../../../config/source.ts'
import { validateGroups } from '../../../config/validate.ts'
import type { GroupDefinition } from '../../../model/server/group.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'

/** The text is the group itself, or has it under `groups`. Throws `bad-request` with the line of each problem. */
export async function parseGroup(
  name: string,
  text: string,
): Promise<{ definition: GroupDefinition; warnings: string[] }> {
  const { value, lines, spellings, problems, warnings } = await parseDocumentOffThread(text)
  if (problems.length > 0) throw invalid(name, problems)
  if (!isObject(value))
    throw invalid(name, [{ line: 1, path: [], text: 'expected a map with keys such as include and tools' }])
  const { groups } = value
  const root = groups === undefined ? [] : ['groups', name]
  const at = (path: Diagnostic['path'], message: string): Diagnostic => {
    const known = path.map((_, cut) => lines.get(keyText(path.slice(0, path.length - cut))))
    return { line: known.find((line) => line !== undefined) ?? 1, path: path.slice(root.length), text: message }
  }
  const group = groups === undefined ? value : isObject(groups) && Object.hasOwn(groups, name) ? groups[name] : null
  if (!isObject(group)) throw invalid(name, [at(root, `expected a map under groups.${name}`)])
  const { name: ownName = name, ...keys } = withoutNulls(group)
  if (ownName !== name) throw invalid(name, [at([...root, 'name'], `differs from ${name}; remove one of the names`)])
  const { tools } = keys
  if (isObject(tools))
    keys['tools'] = Object.fromEntries(
      Object.entries(tools).map(([tool, each]) => [tool, isObject(each) ? withoutNulls(each) : each]),
    )

  const source = new Source({ kind: 'object' }, { env: {} })
  source.values = { groups: { [name]: keys } }
  const parsed = validateGroups(source) ?? {}
  checkGroups(parsed, source)
  const [definition] = Object.values(parsed)
  if (definition === undefined || source.problems.size > 0)
    throw invalid(
      name,
      [...source.problems.values()].map((problem) => at([...root, ...problem.path.slice(2)], problem.text)),
    )
  const respelled = spellings
    .filter(({ path }) => root.every((step, index) => path[index] === step))
    .map((each) => at(each.path, `${each.text} is sent as the number ${each.value}; quote it for a string`))
  return { definition, warnings: [...warnings, ...respelled].slice(0, problemsShownMax).map(lineText) }
}

/** As in the configuration, a key without a value takes its default. */
function withoutNulls(map: Readonly<Record<string, unknown>>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(map).filter(([key, value]) => value !== null || !optionalKeys.has(key)))
}

const optionalKeys = new Set([
  'instructions',
  'include',
  'exclude',
  'tools',
  'discovery',
  'title',
  'description',
  'arguments',
  'defaults',
])

function lineText({ line, path, text }: Diagnostic): string {
  return [`line ${line}`, keyText(path), text].filter((part) => part !== '').join(': ')
}

function invalid(name: string, found: readonly Diagnostic[]): OperatingError {
  const problems = found
    .toSorted((a, b) => a.line - b.line)
    .slice(0, problemsShownMax)
    .map(lineText)
  return new OperatingError('bad-request', `group ${name}: ${problems.join('; ')}`, { details: { problems } })
}
