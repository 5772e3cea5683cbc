/**
 * Turns an entry of Docker's MCP catalog into a server entry: a `server.yaml`, or one server of a built `catalog.yaml`.
 */
import { z } from 'zod'
import { isObject } from '../../std/is-object.ts'
import { containerEntry, containerNote } from './container.ts'
import type { Settings, Translation } from './settings.ts'

export function isCatalogServer(document: unknown): boolean {
  if (!isObject(document) || 'command' in document || 'url' in document) return false
  return hasSource(document) || (document['type'] === 'poci' && 'about' in document)
}

/** The servers of a built catalog, or null for another document. */
export function catalogServersIn(document: unknown): Readonly<Record<string, unknown>> | null {
  const servers = isObject(document) ? document['registry'] : null
  return isObject(servers) && Object.values(servers).some(hasSource) ? servers : null
}

const hasSource = (server: unknown): boolean =>
  isObject(server) && (typeof server['image'] === 'string' || (isObject(server['remote']) && 'url' in server['remote']))

const scalar = z.union([z.string(), z.number(), z.boolean()]).transform(String)
const listOf = <Item extends z.ZodType>(item: Item): z.ZodType<z.output<Item>[]> =>
  z.preprocess((value) => value ?? [], z.array(item))
const secrets = listOf(
  z.object({ name: z.string(), env: z.string(), description: z.string().nullish(), required: z.boolean().nullish() }),
)
const variables = listOf(z.object({ name: z.string(), value: scalar.nullish() }))
const run = z.object({
  command: listOf(scalar),
  volumes: listOf(z.string()),
  allowHosts: listOf(z.string()),
  disableNetwork: z.boolean().nullish(),
  user: scalar.nullish(),
})
const common = z.object({
  image: z.string().optional(),
  remote: z
    .object({ url: z.string(), transport_type: z.string().nullish(), headers: z.record(z.string(), scalar).nullish() })
    .optional()
    .catch(undefined),
  oauth: z.unknown().optional(),
})
/** A built catalog has the same keys as a `server.yaml`, without the sections. */
const built = common.extend({
  ...run.shape,
  secrets,
  env: variables,
  config: listOf(z.looseObject({ name: z.string() })),
})
const written = common
  .extend({
    name: z.string(),
    run: z.preprocess((value) => value ?? {}, run.extend({ env: z.record(z.string(), scalar).nullish() })),
    config: z.preprocess(
      (value) => value ?? {},
      z.object({ secrets, env: variables, parameters: z.looseObject({}).nullish() }),
    ),
  })
  .transform(({ name, run: given, config, ...rest }): z.output<typeof built> => {
    const fixed = Object.entries(given.env ?? {}).map(([key, value]) => ({ name: key, value }))
    return {
      ...rest,
      ...given,
      secrets: config.secrets,
      env: [...fixed, ...config.env],
      config: [{ ...config.parameters, name }],
    }
  })
type Server = z.output<typeof built>

const parameter = /\{\{\s*([^}]*?)\s*\}\}/g

export function entryFromCatalog(
  document: unknown,
  isBuilt: boolean,
  settings: Settings,
  provided: readonly string[],
): Translation {
  const parsed = (isBuilt ? built : written).safeParse(document)
  const [issue] = parsed.error?.issues ?? []
  if (!parsed.success) throw settings.invalid(`${issue?.path.join('.')}: ${issue?.message}`)
  const server = parsed.data
  const { remote, image } = server
  const values = new Parameters(server, settings)
  const notes = ["using the entry of Docker's MCP catalog"]
  if (remote !== undefined) {
    const headers = Object.entries(remote.headers ?? {})
      .filter(([name]) => !settings.provides(name))
      .flatMap(([name, template]) => values.expand(template).map((value) => [name, value] as const))
    const [url] = values.expand(remote.url, true)
    settings.check()
    const entry = { url, ...(remote.transport_type === 'sse' && { type: 'sse' }), headers: Object.fromEntries(headers) }
    return {
      entry,
      notes: [
        ...notes,
        ...(server.oauth ? ['the server uses OAuth; sign in with "server login" once it is added'] : []),
      ],
    }
  }
  if (image === undefined)
    throw settings.invalid("it has neither remote.url nor an image; only Docker's gateway can run a list of tools")
  const env = [...server.env, ...server.secrets.map(({ env: name }) => ({ name, value: `\${${name}}` }))]
    .filter(({ name }) => !settings.provides(name))
    .flatMap(({ name, value }) => values.expand(value ?? '').map((each) => [name, each] as const))
  const options = [
    server.disableNetwork ? ['--network', 'none'] : [],
    values.expand(server.user ?? '').flatMap((user) => ['--user', user]),
    server.volumes.flatMap((template) => values.expand(template)).flatMap((volume) => ['--volume', volume]),
  ].flat()
  const args = server.command.flatMap((template) => values.expand(template, true))
  settings.check()
  return {
    entry: containerEntry({ image, options, env: Object.fromEntries(env), provided, args }, settings),
    notes: [...notes, containerNote],
    warnings:
      server.allowHosts.length === 0
        ? []
        : ["only Docker's gateway enforces allowHosts, so the container can reach any host"],
  }
}

/** Resolves `{{SERVER.PARAMETER|FILTER}}`, and `${VARIABLE}` of a secret. */
class Parameters {
  readonly #server: Server
  readonly #settings: Settings

  constructor(server: Server, settings: Settings) {
    this.#server = server
    this.#settings = settings
  }

  /**
   * The filled template, or one item per value for the filter `into`. Empty if a value is missing. With `isNeeded`,
   * only the result of `into` can be empty.
   */
  expand(template: string, isNeeded = false): string[] {
    const [only] = [...template.matchAll(parameter)]
    if (only?.[0] === template && template.includes('|into')) return this.#valuesOf(only[1] ?? '', false)
    let isComplete = template !== ''
    const text = this.#settings.fill(template, /(\{\{[^}]*\}\}|\$\{\w+\})/g, (whole) => {
      const found = whole.startsWith('$')
        ? this.#secret(whole.slice(2, -1))
        : this.#valuesOf(whole.slice(2, -2), isNeeded)
      isComplete &&= Boolean(found?.join(''))
      return found?.join(',')
    })
    return isComplete || isNeeded ? [text] : []
  }

  #secret(variable: string): string[] | undefined {
    const found = this.#server.secrets.find(({ env }) => env === variable)
    // The catalog seldom says that a secret is optional, so an empty value leaves it out.
    const description = found?.description ?? 'give an empty value to go without it'
    return (
      found &&
      this.#settings.take({ name: variable, description, isRequired: found.required !== false, isSecret: true })
    )
  }

  #valuesOf(expression: string, isNeeded: boolean): string[] {
    const [path = '', ...filters] = expression.split('|').map((each) => each.trim())
    const section = this.#server.config.find(({ name }) => path.startsWith(`${name}.`)) ?? this.#server.config[0]
    const name = path.startsWith(`${section?.name}.`)
      ? path.slice(`${section?.name}.`.length)
      : path.replace(/^[^.]*\./, '')
    let schema: Readonly<Record<string, unknown>> = section ?? {}
    let isListed = true
    for (const key of name.split('.')) {
      const { properties, required } = schema
      isListed &&= Array.isArray(required) && required.includes(key)
      schema = isObject(properties) && isObject(properties[key]) ? properties[key] : {}
    }
    const { description, type, default: fallback } = schema
    const defaults = listOf(scalar)
      .catch([])
      .parse([fallback ?? []].flat())
    const values = this.#settings.take({
      name,
      description: typeof description === 'string' ? description : undefined,
      isRequired: isListed || isNeeded,
      isList: type === 'array',
      isBoolean: type === 'boolean',
      choices: listOf(scalar).catch([]).parse(schema['enum']),
      // A default path is one on the author's machine.
      defaults: filters.some((each) => each.startsWith('volume'))
        ? []
        : defaults.map((each) => this.#settings.literal(each)),
    })
    const unknown = filters.find((each) => !/^(?:into|volume|volume-target|or:\[\])$/.test(each))
    if (unknown !== undefined)
      throw this.#settings.invalid(`its filter ${JSON.stringify(unknown)} is not supported; edit it in the file`)
    return filters.includes('volume') ? values.map((each) => `${each}:${each}`) : values
  }
}
