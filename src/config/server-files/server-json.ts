/**
 * Turns the MCP registry's `server.json` into a server entry: its remote, or its npm or PyPI package or its image at
 * the stated version.
 */
import { z } from 'zod'
import { namesLoopback } from '../../model/hosts.ts'
import type { ListenSettings } from '../../model/server/listen.ts'
import { isObject } from '../../std/is-object.ts'
import { containerEntry, containerNote } from './container.ts'
import { flagText, type Settings, type Translation } from './settings.ts'

type Source = 'remote' | 'npm' | 'pypi' | 'oci'

type Options = {
  /** A `Source`, or the name of one package. Default: the first of `choicesIn`. */
  readonly from?: string | undefined
  /** The variables that the caller sets itself. */
  readonly provided: readonly string[]
}

/** The registry's API wraps the file in `server`. */
export function isServerJson(document: unknown): boolean {
  const file = unwrap(document)
  return isObject(file) && (Array.isArray(file['packages']) || Array.isArray(file['remotes']))
}

/** The values of `from` that the file supports. Empty if it is invalid. */
export function sourcesOf(document: unknown): Source[] {
  const { data } = serverJson.safeParse(unwrap(document))
  return data === undefined ? [] : [...new Set(choicesIn(data).map(({ source }) => source))]
}

export function entryFromServerJson(document: unknown, settings: Settings, options: Options): Translation {
  const parsed = serverJson.safeParse(unwrap(document))
  const [issue] = parsed.error?.issues ?? []
  if (!parsed.success) throw settings.invalid(`${issue?.path.join('.')}: ${issue?.message}`)
  const { from } = options
  const choices = choicesIn(parsed.data)
  const chosen = choices.find(({ source, name }) => from === undefined || from === source || from === name)
  if (chosen === undefined)
    throw settings.invalid(
      choices.length > 0
        ? `--from must be one of ${selectorsOf(choices).join(', ')}`
        : whyUnsupported(parsed.data.packages),
    )
  const { source, part, name } = chosen
  const values = new Values(settings)
  const entry =
    'url' in part
      ? remoteEntry(part, values)
      : source === 'oci'
        ? imageEntry(part, values, options.provided)
        : packageEntry(part, part.version ?? parsed.data.version, values)
  settings.check()
  const others = from === undefined || from === source ? alternativesTo(chosen, choices) : []
  const hint =
    others.length > 0 ? `; for another, give ${others.map((each) => flagText('--from', each)).join(' or ')}` : ''
  const note = `using the ${source} entry ${name} of server.json${hint}`
  return { entry, notes: source === 'oci' ? [note, containerNote] : [note] }
}

/** A way to run the server. `name` is the package's name, or the remote's URL. */
type Choice = { readonly source: Source; readonly name: string; readonly part: Remote | Package }

/** In the order of preference: by source, then stdio before streamable HTTP before SSE, then as in the file. */
function choicesIn({ remotes, packages }: z.output<typeof serverJson>): Choice[] {
  const packagesOf = (source: Source, types: readonly string[], transports: readonly string[]): Choice[] =>
    transports
      .flatMap((type) => packages.filter((each) => types.includes(each.registryType) && each.transport.type === type))
      .map((part) => ({ source, name: part.identifier, part }))
  const anyTransport = ['stdio', 'streamable-http', 'sse']
  return [
    ...remotes
      .toSorted((a, b) => Number(a.type === 'sse') - Number(b.type === 'sse'))
      .map((part) => ({ source: 'remote', name: part.url, part }) as const),
    ...packagesOf('npm', ['npm'], anyTransport),
    ...packagesOf('pypi', ['pypi'], anyTransport),
    // A command that listens needs a sandbox, in which Docker cannot run.
    ...packagesOf('oci', ['oci', 'docker'], ['stdio']),
  ]
}

/** The value of `from` for each choice: its source if it is the first of those, or else its name. */
function selectorsOf(choices: readonly Choice[]): string[] {
  const firstOf = (source: Source): Choice | undefined => choices.find((each) => each.source === source)
  return [...new Set(choices.map(({ source, name }) => (firstOf(source)?.name === name ? source : name)))]
}

function alternativesTo({ source }: Choice, choices: readonly Choice[]): string[] {
  return selectorsOf(choices).filter((each) => each !== source)
}

function whyUnsupported(packages: readonly Package[]): string {
  const others = packages.map(({ registryType, transport }) => `${registryType} over ${transport.type}`).join(', ')
  const bundle = packages.find(({ registryType }) => registryType === 'mcpb')?.identifier
  const remedy = bundle === undefined ? 'give the command or URL yourself' : `download ${bundle} and add that file`
  return `it has no remote, no npm or PyPI package, and no image that uses stdio${others && ` (only ${others})`}; ${remedy}`
}

/** Files from before September 2025 use snake_case. */
function camelCased<Shape extends z.ZodRawShape>(shape: Shape): z.ZodType<z.output<z.ZodObject<Shape>>> {
  const rename = (key: string): string => key.replaceAll(/_([a-z])/g, (_, letter: string) => letter.toUpperCase())
  const convert = (value: unknown): unknown =>
    isObject(value)
      ? Object.fromEntries(Object.entries(value).flatMap(([key, each]) => (each === null ? [] : [[rename(key), each]])))
      : value
  return z.preprocess(convert, z.object(shape))
}

const scalar = z.union([z.string(), z.number(), z.boolean()]).transform(String).optional()
const variableShape = {
  description: z.string().optional().catch(undefined),
  value: scalar,
  default: scalar,
  isRequired: z.boolean().optional(),
  isSecret: z.boolean().optional(),
}
const variables = z.record(z.string(), camelCased(variableShape)).default({})
const input = camelCased({
  ...variableShape,
  variables,
  type: z.string().optional(),
  format: z.string().optional(),
  name: z.string().default(''),
  valueHint: z.string().optional(),
})
const inputs = z.array(input).default([])
const remote = camelCased({ type: z.string().optional(), url: z.string(), headers: inputs, variables })
const packageSchema = camelCased({
  registryType: z.string(),
  registryBaseUrl: z.string().optional(),
  identifier: z.string(),
  version: z.string().optional(),
  transport: camelCased({ type: z.string(), url: z.string().default(''), headers: inputs }).prefault({ type: 'stdio' }),
  runtimeArguments: inputs,
  packageArguments: inputs,
  environmentVariables: inputs,
})
const serverJson = camelCased({
  version: z.string().default(''),
  remotes: z.array(remote).default([]),
  packages: z.array(packageSchema).default([]),
})
type Input = z.output<typeof input>
type Remote = z.output<typeof remote>
type Package = z.output<typeof packageSchema>

const packageNames = /^(?:@[\w~-][\w.~-]*\/)?\w[\w.~-]*$/
const exactVersions = { npm: /^v?\d+\.\d+\.\d+(?:[-+][\w.+-]+)?$/, pypi: /^v?\d(?!.*\.x\b)[\w.!+-]*$/ }

function remoteEntry(given: Remote, values: Values): Record<string, unknown> {
  const headers = values.named(given.headers, (name) => flagText('-H', `${name}: VALUE`))
  return { url: values.fill(given.url, given.variables), ...(given.type === 'sse' && { type: 'sse' }), headers }
}

function packageEntry(given: Package, version: string, values: Values): Record<string, unknown> {
  const { identifier, registryBaseUrl: registry } = given
  const { settings } = values
  const isNpm = given.registryType === 'npm'
  if (!packageNames.test(identifier)) throw settings.invalid(`${JSON.stringify(identifier)} is not a package name`)
  if (!exactVersions[isNpm ? 'npm' : 'pypi'].test(version))
    throw settings.invalid(`the version ${JSON.stringify(version)} of ${identifier} is not exact; edit it in the file`)
  // The public registries are left to the node's settings, which may name a mirror. Elsewhere, the same name is another
  // package.
  const isPublic = !registry || /^https:\/\/(?:[\w-]+\.npmjs\.(?:org|com)|pypi\.org)(?:\/|$)/.test(registry)
  const isStdio = given.transport.type === 'stdio'
  if (!isStdio) values.require(given.transport.url)
  const args = [
    ...(isNpm ? ['-y'] : []),
    ...(isPublic ? [] : [`${isNpm ? '--registry' : '--default-index'}=${settings.literal(registry)}`]),
    ...values.arguments(given.runtimeArguments).filter((text) => !isNpm || text !== '-y'),
    `${identifier}@${version}`,
    ...values.arguments(given.packageArguments),
  ]
  const env = values.named(given.environmentVariables, (name) => flagText('-e', `${name}=VALUE`))
  return { command: isNpm ? 'npx' : 'uvx', args, env, ...(!isStdio && { listen: listenOf(given, values) }) }
}

/** The URL of a package may refer to its arguments and variables, so those must be resolved first. */
function listenOf({ identifier, transport }: Package, values: Values): ListenSettings | undefined {
  const { settings } = values
  const header = transport.headers.find(({ isRequired }) => isRequired === true)
  if (header !== undefined)
    throw settings.invalid(
      `${identifier} needs the header ${header.name}, which a node cannot send to a command; run it yourself, and add its URL`,
    )
  const url = URL.parse(values.fillFromResolved(transport.url))
  if (settings.hasMissing) return undefined
  if (url?.protocol !== 'http:' || !namesLoopback(url.hostname))
    throw settings.invalid(
      `with its inputs, the URL ${JSON.stringify(transport.url)} of ${identifier} is not like http://localhost:PORT/PATH; correct the inputs, or give the command and --listen yourself`,
    )
  return { port: Number(url.port || 80), path: url.pathname + url.search }
}

/** Newer files have the whole reference in `identifier`. Older ones give its registry and its tag apart. */
function imageEntry(given: Package, values: Values, provided: readonly string[]): Record<string, unknown> {
  const { identifier, version, registryBaseUrl: base = '' } = given
  const host = URL.canParse(base) ? new URL(base).host : base
  const hasHost = /^(?:[^/]*[.:][^/]*|localhost)\//.test(identifier)
  const prefix = hasHost || host === '' || /(?:^|\.)docker\.(?:io|com)$/.test(host) ? '' : `${host}/`
  const tag = /[:@][^/]*$/.test(identifier) || !version ? '' : `${version.startsWith('sha256:') ? '@' : ':'}${version}`
  const options = values.arguments(given.runtimeArguments).filter((word) => word !== identifier)
  const env = values.named(given.environmentVariables, (name) => flagText('-e', `${name}=VALUE`))
  const args = values.arguments(given.packageArguments)
  return containerEntry({ image: prefix + identifier + tag, options, env, provided, args }, values.settings)
}

/** Resolves the file's inputs. */
class Values {
  readonly settings: Settings
  /** The inputs that the URL of a package refers to, and their values once they are known. */
  readonly #inUrl = new Map<string, string | undefined>()

  constructor(settings: Settings) {
    this.settings = settings
  }

  /** Environment variables or headers. */
  named(list: readonly Input[], flagOf: (name: string) => string): Record<string, string> {
    const entries = list
      .filter(({ name }) => !this.settings.provides(name))
      .map((each) => [each.name, this.#resolve(each, each.name, flagOf(each.name))] as const)
    return Object.fromEntries(entries.flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])))
  }

  arguments(list: readonly Input[]): string[] {
    return list.flatMap((each) => {
      const isNamed = each.type === 'named'
      const key = isNamed ? each.name.replace(/^-+/, '') : (each.valueHint ?? each.name)
      const isSwitch = isNamed && each.format === 'boolean' && each.value === undefined
      const value = this.#resolve(isSwitch && each.isRequired ? { default: 'true', ...each } : each, key)
      if (value === undefined || (isSwitch && value === 'false')) return []
      if (!isNamed) return [value]
      return isSwitch || value === '' ? [this.settings.literal(each.name)] : [this.settings.literal(each.name), value]
    })
  }

  /** Braces that name no declared variable stay as they are. The variables of a secret are secrets too. */
  fill(template: string, declared: Input['variables'], isSecret?: boolean): string {
    return this.settings.fill(template, variable, (name) => {
      if (!Object.hasOwn(declared, name)) return undefined
      return this.#valueOf({ ...declared[name], isRequired: true, ...(isSecret && { isSecret }) }, name) ?? ''
    })
  }

  /** Makes the inputs that a package's URL refers to required, because the node must know the port. */
  require(url: string): void {
    for (const [, name = ''] of url.matchAll(variable)) this.#inUrl.set(name, undefined)
  }

  fillFromResolved(url: string): string {
    return this.settings.fill(url, variable, (name) => {
      if (this.settings.provides(name))
        throw this.settings.invalid(`its URL needs ${name} too, so give it with --input ${name}=VALUE instead of -e`)
      return this.#inUrl.get(name) ?? this.settings.take({ name, isRequired: true })[0] ?? ''
    })
  }

  /** Like `#valueOf`, for an argument or a variable. */
  #resolve(each: Input, key: string, flag?: string): string | undefined {
    const names = [key, each.name, each.valueHint ?? ''].filter((name) => this.#inUrl.has(name))
    if (names.length === 0) return this.#valueOf(each, key, flag)
    const value = this.#valueOf({ ...each, isRequired: true }, key)
    for (const name of names) this.#inUrl.set(name, value ?? '')
    return value
  }

  /**
   * The value of one input: the user's if given, or else the file's template with its variables filled in. Undefined
   * leaves the input out. It also records each setting, so that missing ones are reported.
   */
  #valueOf(each: Partial<Input>, name: string, flag?: string): string | undefined {
    const { description, isRequired, isSecret, variables: declared = {} } = each
    const template = each.value ?? each.default
    const setting = { name, flag, description, isRequired, isSecret }
    const own = (key: string): string | undefined =>
      this.settings.given(key).length > 0 ? '' : (declared[key]?.value ?? declared[key]?.default)
    if (template === undefined || this.settings.given(name).length > 0) {
      for (const key of Object.keys(declared)) this.settings.take({ name: key })
      return this.settings.take(setting)[0]
    }
    const ownText = template.replaceAll(variable, (whole, key: string) =>
      Object.hasOwn(declared, key) ? (own(key) ?? '') : whole,
    )
    // The user gives what the file wanted to take from a variable of the node.
    if (ownText.includes('${')) return this.settings.take({ ...setting, isRequired: true })[0]
    if (!Object.hasOwn(declared, name)) this.settings.take({ ...setting, defaults: [template] })
    // An optional value is left out unless all of its variables are known or required.
    const unknown = Object.entries(declared).filter(
      ([key, facts]) => own(key) === undefined && facts.isRequired !== true,
    )
    if (unknown.length === 0 || isRequired === true) return this.fill(template, declared, isSecret)
    for (const [key, facts] of Object.entries(declared)) this.settings.take({ ...facts, name: key, isRequired: false })
    return undefined
  }
}

const variable = /\{([\w-]+)\}/g

function unwrap(document: unknown): unknown {
  return isObject(document) && isObject(document['server']) ? document['server'] : document
}
