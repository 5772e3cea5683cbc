/** Turns the MCP registry's `server.json` into a server entry: its remote, or its npm or PyPI package at the stated version. */
import { z } from 'zod'
import { OperatingError } from '../../model/operating-error.ts'
import { isObject } from '../../std/is-object.ts'

export const serverJsonSources = ['remote', 'npm', 'pypi'] as const

export type ServerJsonOptions = {
  /** Default: the first of `serverJsonSources` that the file has. */
  readonly from?: string | undefined
  /** Values of arguments and `{variables}`, by name. */
  readonly inputs: ReadonlyMap<string, string>
  /** The variables and headers that the caller sets itself. */
  readonly provided: readonly string[]
}

export type ServerJsonEntry = { readonly entry: Record<string, unknown>; readonly note: string }

/** The registry's API wraps the file in `server`. */
export function isServerJson(document: unknown): boolean {
  const file = unwrap(document)
  return isObject(file) && (Array.isArray(file['packages']) || Array.isArray(file['remotes']))
}

export function entryFromServerJson(document: unknown, options: ServerJsonOptions): ServerJsonEntry {
  const parsed = serverJson.safeParse(unwrap(document))
  const [issue] = parsed.error?.issues ?? []
  if (!parsed.success) throw invalid(`${issue?.path.join('.')}: ${issue?.message}`)
  const { remotes, packages, version } = parsed.data
  const runnable = (type: string): Package | undefined =>
    packages.find(({ registryType, transport }) => registryType === type && transport.type === 'stdio')
  const found = {
    remote: remotes.find(({ type }) => type !== 'sse') ?? remotes[0],
    npm: runnable('npm'),
    pypi: runnable('pypi'),
  }
  const available = serverJsonSources.filter((source) => found[source] !== undefined)
  const source = available.find((each) => (options.from ?? each) === each)
  const chosen = source && found[source]
  if (chosen === undefined) {
    const others = packages.map(({ registryType, transport }) => `${registryType} over ${transport.type}`).join(', ')
    throw invalid(
      available.length > 0
        ? `--from must be one of ${available.join(', ')}`
        : `it has no remote, and no npm or PyPI package that uses stdio${others && ` (only ${others})`}; give the command or URL yourself`,
    )
  }
  const values = new Values(options)
  const entry = 'url' in chosen ? remoteEntry(chosen, values) : packageEntry(chosen, chosen.version ?? version, values)
  values.check()
  const alternatives = available.filter((each) => each !== source).map((each) => `--from ${each}`)
  const hint = alternatives.length > 0 ? `; ${alternatives.join(' or ')} selects a package` : ''
  return { entry, note: `using the ${source} entry of server.json${source === 'remote' ? hint : ''}` }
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
  transport: z.object({ type: z.string() }).default({ type: 'stdio' }),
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
type Package = z.output<typeof packageSchema>

const packageNames = /^(?:@[\w~-][\w.~-]*\/)?\w[\w.~-]*$/
const exactVersions = { npm: /^v?\d+\.\d+\.\d+(?:[-+][\w.+-]+)?$/, pypi: /^v?\d(?!.*\.x\b)[\w.!+-]*$/ }

function remoteEntry(given: z.output<typeof remote>, values: Values): Record<string, unknown> {
  const headers = values.named(given.headers, (name) => `-H '${name}: VALUE'`)
  return { url: values.fill(given.url, given.variables), ...(given.type === 'sse' && { type: 'sse' }), headers }
}

function packageEntry(given: Package, version: string, values: Values): Record<string, unknown> {
  const { identifier, registryBaseUrl: registry } = given
  const isNpm = given.registryType === 'npm'
  if (!packageNames.test(identifier)) throw invalid(`${JSON.stringify(identifier)} is not a package name`)
  if (!exactVersions[isNpm ? 'npm' : 'pypi'].test(version))
    throw invalid(`the version ${JSON.stringify(version)} of ${identifier} is not exact; edit it in the file`)
  // The public registries are left to the node's settings, which may name a mirror. Elsewhere, the same name is another package.
  const isPublic = !registry || /^https:\/\/(?:[\w-]+\.npmjs\.(?:org|com)|pypi\.org)(?:\/|$)/.test(registry)
  const args = [
    ...(isNpm ? ['-y'] : []),
    ...(isPublic ? [] : [`${isNpm ? '--registry' : '--default-index'}=${literal(registry)}`]),
    ...values.arguments(given.runtimeArguments).filter((text) => !isNpm || text !== '-y'),
    `${identifier}@${version}`,
    ...values.arguments(given.packageArguments),
  ]
  const env = values.named(given.environmentVariables, (name) => `-e ${name}=VALUE`)
  return { command: isNpm ? 'npx' : 'uvx', args, env }
}

/** Resolves the file's inputs, and collects those that the user must still give. */
class Values {
  readonly #options: ServerJsonOptions
  readonly #missing = new Set<string>()
  readonly #known = new Set<string>()
  #lacksSecret = false

  constructor(options: ServerJsonOptions) {
    this.#options = options
  }

  /** Environment variables or headers. */
  named(list: readonly Input[], flagOf: (name: string) => string): Record<string, string> {
    const provided = new Set(this.#options.provided.map((name) => name.toLowerCase()))
    const entries = list
      .filter(({ name }) => !provided.has(name.toLowerCase()))
      .map((each) => [each.name, this.#valueOf(each, each.name, flagOf(each.name))] as const)
    return Object.fromEntries(entries.flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])))
  }

  arguments(list: readonly Input[]): string[] {
    return list.flatMap((each) => {
      const isNamed = each.type === 'named'
      const key = isNamed ? each.name.replace(/^-+/, '') : (each.valueHint ?? each.name)
      const isSwitch = isNamed && each.format === 'boolean' && each.value === undefined
      const value = this.#valueOf(isSwitch && each.isRequired ? { default: 'true', ...each } : each, key)
      if (value === undefined || (isSwitch && value === 'false')) return []
      if (!isNamed) return [value]
      return isSwitch || value === '' ? [literal(each.name)] : [literal(each.name), value]
    })
  }

  /** Braces that name no declared variable stay as they are. Only the user's own inputs may refer to variables of the node. */
  fill(template: string, declared: Input['variables'], flag?: string): string {
    const substitute = (valueOf: (name: string) => string | undefined): string =>
      template.replaceAll(/\{([\w-]+)\}/g, (whole, name: string) =>
        Object.hasOwn(declared, name) ? (valueOf(name) ?? '') : whole,
      )
    const { inputs: given } = this.#options
    const ownText = substitute((name) => (given.has(name) ? '' : (declared[name]?.value ?? declared[name]?.default)))
    if (flag !== undefined && ownText.includes('${')) {
      this.#missing.add(flag)
      return ''
    }
    literal(ownText)
    return substitute((name) => this.#valueOf({ ...declared[name], isRequired: true }, name))
  }

  check(): void {
    const unknown = [...this.#options.inputs.keys()].find((name) => !this.#known.has(name))
    if (unknown !== undefined)
      throw invalid(
        `it has no input ${JSON.stringify(unknown)}; its inputs are ${[...this.#known].join(', ') || 'none'}`,
      )
    const hint = this.#lacksSecret ? "; for a secret, run credential set NAME and give '${credential:NAME}'" : ''
    if (this.#missing.size > 0) throw invalid(`it needs ${[...this.#missing].join(' ')}${hint}`)
  }

  #valueOf(each: Partial<Input>, key: string, flag = `--input ${key}=VALUE`): string | undefined {
    if (key !== '') this.#known.add(key)
    const given = this.#options.inputs.get(key)
    if (given !== undefined) return given
    const template = each.value ?? each.default
    const declared = each.variables ?? {}
    // An optional value is left out unless all of its variables are known or required.
    const isIncomplete = Object.entries(declared).some(([name, { value, default: fallback, isRequired }]) => {
      this.#known.add(name)
      return (this.#options.inputs.get(name) ?? value ?? fallback) === undefined && isRequired !== true
    })
    if (template !== undefined)
      return isIncomplete && each.isRequired !== true ? undefined : this.fill(template, declared, flag)
    if (each.isRequired === true) {
      this.#missing.add(flag)
      this.#lacksSecret ||= each.isSecret === true
    }
    return undefined
  }
}

/** The file comes from a stranger, so its text must not refer to the node's variables or credentials. */
function literal(text: string): string {
  if (!text.includes('${')) return text
  throw invalid(`${JSON.stringify(text.slice(0, 200))} refers to a variable of the node; edit it in the file`)
}

function unwrap(document: unknown): unknown {
  return isObject(document) && isObject(document['server']) ? document['server'] : document
}

function invalid(reason: string): OperatingError {
  return new OperatingError('bad-request', `cannot use this server.json: ${reason}`)
}
