/**
 * The first stage of `quorate apply`: reads the servers, groups, settings and workflows that the files declare. It uses
 * the node's own loader, so mistakes are reported by file and line. What only the cluster can check is left to the
 * plan.
 */
import type { MapEditor } from '../../config/dialects/editor.ts'
import { normalizeConfig } from '../../config/dialects/normalize.ts'
import { keyText, walk, type Path } from '../../config/document/tree.ts'
import { namesUnder } from '../../config/schema.ts'
import { checkRoleDefinitions } from '../../config/sections/auth.ts'
import { checkGroups } from '../../config/sections/groups.ts'
import { checkPolicies } from '../../config/sections/policies.ts'
import { placeText, problemText, Source } from '../../config/source.ts'
import { validateGroups, validateSettings } from '../../config/validate.ts'
import { valueAt } from '../../config/values.ts'
import type { Environment } from '../../config/variables.ts'
import { writtenGroup } from '../../features/clients/groups/views.ts'
import { sectionRules, settingsIn } from '../../features/settings/core/sections.ts'
import { parseWorkflow } from '../../features/workflows/definition/parse.ts'
import { managedKey, objectOfSetting, type ManagedObject } from '../../model/cluster/managed.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { settingSections } from '../../model/cluster/settings.ts'
import { isObject } from '../../std/is-object.ts'
import { documentsIn, isWorkflowTest, keysIn, type Document, type InputFile } from './documents.ts'
import type { Findings } from './findings.ts'
import { isSecretVariable } from '../../model/secrets.ts'
import { skipOwnEntries } from '../../config/dialects/own-entries.ts'

export type Declaration = ManagedObject & {
  /** A server keeps its `${NAME}`. In groups and settings, it is expanded. */
  readonly value: Readonly<Record<string, unknown>>
  /** `FILE:LINE`. */
  readonly place: string
  /** The folder that a server's `package.upload` has named, if it differs from what the server runs. */
  readonly changedFolder?: string
  /** Of a workflow. */
  readonly text?: string
  /** Puts the file and line before one of the cluster's messages about the object. */
  readonly locate: (message: string) => string
}

const sections = ['mcpServers', 'groups', ...settingSections]

export function readDeclarations(files: readonly InputFile[], env: Environment, findings: Findings): Declaration[] {
  const byKey = new Map<string, Declaration>()
  let testFiles = 0
  for (const input of files) {
    const documents = documentsIn(input)
    if (documents.length > 0 && documents.every(isWorkflowTest)) {
      // With nothing declared, pruning would remove everything.
      if (++testFiles === files.length)
        findings.reject('the files hold only tests; run them with "quorate workflow test"')
      continue
    }
    const found = documents
      .filter((document) => !isWorkflowTest(document))
      .map((document) =>
        isWorkflow(document) ? readWorkflow(document, findings) : readSections(document, env, findings),
      )
    if (found.every((each) => each?.length === 0))
      findings.reject(`${input.file}: declares nothing; expected a workflow, or one of ${sections.join(', ')}`)
    for (const declaration of found.flatMap((each) => each ?? [])) {
      const { kind, name, place } = declaration
      const earlier = byKey.get(managedKey(declaration))
      if (earlier === undefined) byKey.set(managedKey(declaration), declaration)
      else findings.reject(`${place}: ${kind} ${name} is also declared at ${earlier.place}; keep one`)
    }
  }
  return [...byKey.values()]
}

/** Whether it holds servers, groups or settings, as the first document of an export does. */
export function isConfiguration(document: Document): boolean {
  const hasSection = keysIn(document).some((key) => sections.some((section) => section.split('.')[0] === key))
  return hasSection && !isWorkflow(document)
}

/** With only `name`, it is a workflow whose steps are missing or misspelt. */
function isWorkflow({ parsed: { tree } }: Document): boolean {
  if (tree.kind !== 'map') return false
  const keys = [...tree.entries.keys()]
  return (
    keys.includes('steps') ||
    (keys.includes('name') &&
      !keys.some((key) => /servers|^(?:include|tools)$/i.test(key) || namesUnder([]).includes(key)))
  )
}

/** Null after a problem. */
function readWorkflow({ file, text, parsed, lineAt }: Document, findings: Findings): Declaration[] | null {
  const place = `${file}:${parsed.tree.line}`
  const locate = (message: string): string => {
    const [start, line] = /^line (\d+): /.exec(message) ?? []
    return start === undefined
      ? `${place}: ${message}`
      : `${file}:${lineAt(Number(line))}: ${message.slice(start.length)}`
  }
  try {
    const { definition } = parseWorkflow(text)
    return [{ kind: 'workflow', name: definition.name, value: definition, text, place, locate }]
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error
    for (const problem of (error.details?.['problems'] ?? [
      { line: 1, path: '', message: error.message },
    ]) as WorkflowProblem[])
      findings.reject(locate(workflowProblemText(problem)))
    return null
  }
}

type WorkflowProblem = { readonly line: number; readonly path: string; readonly message: string }

export function workflowProblemText({ line, path, message }: WorkflowProblem): string {
  return `line ${line}: ${path === '' ? '' : `${path}: `}${message}`
}

/** Null after a problem. */
function readSections({ file, parsed }: Document, env: Environment, findings: Findings): Declaration[] | null {
  const source = new Source({ kind: 'file', file, line: parsed.tree.line }, { env })
  let servers: Readonly<Record<string, unknown>> = {}
  const isWellFormed = source.read(parsed, (root) => {
    normalizeConfig(root, file)
    skipOwnEntries(root)
    refuseOtherSections(root)
    servers = takeServers(root, source, file)
  })
  const written = structuredClone(source.values)
  refuseReadableSecrets(source, parsed.tree)
  const groups = isWellFormed ? checked(source) : {}
  for (const warning of source.warnings) findings.warn(warning)
  for (const problem of source.problems.values()) findings.reject(problemText(problem))
  if (source.problems.size > 0) return null

  const declare = (object: ManagedObject, path: Path, value: unknown): Declaration => ({
    ...object,
    value: value as Declaration['value'],
    place: placeText(source.placeOf(path)),
    locate: (message) => located(source, path, message),
  })
  return [
    ...Object.entries(servers).map(([name, entry]) => declare({ kind: 'server', name }, ['mcpServers', name], entry)),
    ...Object.entries(groups).map(([name, group]) => declare({ kind: 'group', name }, ['groups', name], group)),
    ...settingSections.flatMap((section) =>
      settingsIn(section, valueAt(written, section.split('.'))).map((setting, index) => {
        const part = section === 'policies' ? [index] : setting.name === null ? [] : [setting.name]
        return declare(objectOfSetting(setting), [...section.split('.'), ...part], setting.value)
      }),
    ),
  ]
}

/** The cluster gets only the expanded text, so it could not mask such a value later. Groups have the same rule. */
function refuseReadableSecrets(source: Source, tree: Document['parsed']['tree']): void {
  const unsealed = settingSections.filter((section) => !sectionRules[section].isSealed)
  walk(tree, (_, path) => {
    const section = unsealed.find((each) => keyText(path).startsWith(each))
    const secret = source.variables.get(keyText(path))?.find(isSecretVariable)
    if (section === undefined || secret === undefined) return
    const advice = 'keep the secret in a guard, or rename the variable if it is none'
    source.reject(path, `${secret} looks like a secret, and ${section} is stored and exported as plain text; ${advice}`)
  })
}

function refuseOtherSections(root: MapEditor): void {
  const partlyStored = ['auth', 'audit']
  for (const path of [[], ...partlyStored.map((name) => [name])]) {
    const map = path[0] === undefined ? root : root.child(path[0])
    for (const name of map?.names() ?? []) {
      if ([...sections, ...partlyStored].includes([...path, name].join('.'))) continue
      const isOfNode = namesUnder(path).includes(name)
      const cause = isOfNode ? "belongs in a node's own file" : 'unknown section'
      map?.reject(name, `${cause}; apply takes ${sections.join(', ')}, and workflows as documents of their own`)
      map?.remove(name)
    }
  }
}

/** Removes the servers before variables are expanded, because each node expands theirs. */
function takeServers(root: MapEditor, source: Source, file: string): Readonly<Record<string, unknown>> {
  const tree = root.get('mcpServers')
  const servers = root.value('mcpServers') ?? {}
  if (!isObject(servers)) root.reject('mcpServers', 'expected a map with an entry for each server')
  for (const [name, entry] of Object.entries(isObject(servers) ? servers : {})) {
    const map = root.child('mcpServers')
    if (!isObject(entry)) map?.reject(name, 'expected a map with keys such as command or url')
    else if (![undefined, 'stateless', 'stateful'].includes(entry['state'] as string | undefined))
      map?.child(name)?.reject('state', 'expected stateless or stateful')
  }
  if (tree !== undefined)
    walk(tree, ({ line }, path) => line > 0 && source.places.set(keyText(path), { kind: 'file', file, line }), [
      'mcpServers',
    ])
  root.remove('mcpServers')
  return isObject(servers) ? servers : {}
}

/**
 * Checks groups, roles and policies, and returns the groups. The other settings may hold placeholders, which only the
 * cluster resolves.
 */
function checked(source: Source): Record<string, unknown> {
  const { groups: given, auth, policies, audit } = source.values
  source.values = { groups: given }
  const groups = validateGroups(source) ?? {}
  checkGroups(groups, source)
  source.values = { auth: isObject(auth) ? { roles: auth['roles'] } : auth, policies, audit }
  const settings = validateSettings(source)
  checkRoleDefinitions(settings?.auth.roles ?? {}, source)
  checkPolicies(settings?.policies ?? [], null, source)
  return Object.fromEntries(Object.entries(groups).map(([name, group]) => [name, writtenGroup(group)]))
}

/** The cluster's message may start with a key: of the entry for a server, and of the whole file otherwise. */
function located(source: Source, path: Path, message: string): string {
  const object = keyText(path)
  const [, key = '', text = message] = /^([\w-]+(?:\.[\w-]+|\."[^"]*"|\[\d+\])*): (.*)$/s.exec(message) ?? []
  const whole = key === '' ? object : key.startsWith(object) ? key : `${object}.${key}`
  let known = whole
  while (known.length > object.length && !source.places.has(known)) known = known.replace(/(?:\.[^.]*|\[\d+\])$/, '')
  return `${placeText(source.places.get(known) ?? source.placeOf(path))}: ${whole}: ${text}`
}
