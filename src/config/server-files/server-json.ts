/**
 * Turns the MCP registry's `server.json` into a server entry: its remote, or its npm or PyPI package or its image at
 * the stated version.
 */
import { namesLoopback } from '../../model/hosts.ts'
import { launcherOptionOf } from '../../model/server/launcher-command.ts'
import type { ListenSettings } from '../../model/server/listen.ts'
import { isObject } from '../../std/is-object.ts'
import { containerEntry, containerNote, isDockerFlag } from './container.ts'
import { launcherWords } from './launcher-words.ts'
import { serverJson, type Input, type Package, type Remote, type ServerJson } from './server-json-schema.ts'
import { Values } from './server-json-values.ts'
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
  const hasHash = 'fileSha256' in part && Boolean(part.fileSha256)
  return { entry, notes: [note, ...(source === 'oci' ? [containerNote] : []), ...(hasHash ? [hashNote] : [])] }
}

const hashNote = 'its fileSha256 is not checked, because the installer chooses and downloads the files'

/** A way to run the server. `name` is the package's name, or the remote's URL. */
type Choice = { readonly source: Source; readonly name: string; readonly part: Remote | Package }

/** In the order of preference: by source, then stdio before streamable HTTP before SSE, then as in the file. */
function choicesIn({ remotes, packages }: ServerJson): Choice[] {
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
  const bundle = packages.find(({ registryType }) => registryType === 'mcpb')
  const check = bundle?.fileSha256 ? `, check that its SHA-256 is ${bundle.fileSha256},` : ''
  const remedy =
    bundle === undefined
      ? 'give the command or URL yourself'
      : `download ${bundle.identifier}${check} and add that file`
  return `it has no remote, no npm or PyPI package, and no image that uses stdio${others && ` (only ${others})`}; ${remedy}`
}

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
  const launcher = isNpm ? 'npx' : 'uvx'
  const isFlag = (option: Input): boolean => {
    const kind = launcherOptionOf(launcher, option.name)
    // An unknown switch, such as --read-only, must not be dropped as if it were an optional input.
    return kind === null ? !describesValue(option) : kind === 'flag'
  }
  const runtimeWords = [
    ...(isPublic ? [] : [`${isNpm ? '--registry' : '--default-index'}=${settings.literal(registry)}`]),
    ...values.arguments(given.runtimeArguments, isFlag).filter((word) => word !== launcher),
  ]
  const packageWords = values.arguments(given.packageArguments)
  const args = launcherWords({ launcher, identifier, version, runtimeWords, packageWords }, settings)
  const env = values.named(given.environmentVariables, (name) => flagText('-e', `${name}=VALUE`))
  return { command: launcher, args, env, ...(!isStdio && { listen: listenOf(given, values) }) }
}

function describesValue({ format = 'boolean', valueHint, choices, isSecret }: Input): boolean {
  return format !== 'boolean' || valueHint !== undefined || choices !== undefined || isSecret === true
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
  const options = values
    .arguments(given.runtimeArguments, ({ name }) => isDockerFlag(name))
    .filter((word) => word !== identifier)
  const env = values.named(given.environmentVariables, (name) => flagText('-e', `${name}=VALUE`))
  const args = values.arguments(given.packageArguments)
  return containerEntry({ image: prefix + identifier + tag, options, env, provided, args }, values.settings)
}

function unwrap(document: unknown): unknown {
  return isObject(document) && isObject(document['server']) ? document['server'] : document
}
