/** Builds an `mcpServers` entry, or a patch of one, from the arguments of `server add` and `server update`. */
import { Option, type Command } from 'commander'
import { parseOrThrow } from '../../../config/document/parse.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { readShortListen, type ListenSettings } from '../../../model/server/listen.ts'
import { isObject } from '../../../std/is-object.ts'
import { wholeNumberOption } from '../../command.ts'
import type { Terminal } from '../../printers/terminal.ts'
import { checkCommand, checkServerName, explainsCommandOptions } from './server-mistakes.ts'
import { entryFromFile, entryFromText } from './server-file.ts'
import { packageKeysOf, takesPackage, type PackageOptions } from './server-package.ts'
import { sandboxKeysOf, takesSandbox, type SandboxOptions } from './server-sandbox.ts'

export type EntryOptions = Readonly<
  Partial<
    Record<
      | 'url'
      | 'openapi'
      | 'upload'
      | 'file'
      | 'catalog'
      | 'from'
      | 'listen'
      | 'replicas'
      | 'spread'
      | 'tlsCert'
      | 'tlsKey'
      | 'tlsCa',
      string
    > &
      Record<'env' | 'header' | 'input' | 'where' | 'domain' | 'set', string[]>
  >
> &
  PackageOptions &
  SandboxOptions &
  Readonly<Partial<Record<'api' | 'exclusive' | 'volume' | 'userVolumes' | 'stateless' | 'stateful' | 'yes', boolean>>>

type Entry = Record<string, unknown>

type Context = {
  /** That of the nodes. */
  readonly platform?: string
  /** A new server may take a file's only entry, whatever its name. */
  readonly isNew?: boolean
  /** Gets the entry if neither a file nor `--volume` has chosen its volume, which can then only come from `--set`. */
  readonly completeVolume?: (entry: Entry) => Promise<Entry>
}

export function takesEntry(command: Command): Command {
  const collect = (value: string, values: string[] = []): string[] => [...values, value]
  return takesPackage(takesSandbox(explainsCommandOptions(command)))
    .argument('[target...]', "the server's URL, an entry as JSON, or -- followed by a command and its arguments")
    .option(
      '-f, --file <file>',
      "read an entry, a client's file, a server.json, an .mcpb bundle or a Docker catalog entry; - for stdin",
    )
    .option(
      '--from <remote|npm|pypi|oci>',
      'the part of a server.json to use, or the name of one of its packages (default: the first that it has)',
    )
    .option('--input <name=value>', 'value that the file asks for (repeatable)', collect)
    .option('-e, --env <name=value>', 'environment variable of the command (repeatable)', collect)
    .option('--listen <port[/path]>', 'the command speaks MCP over HTTP on this port (default path: /mcp)')
    .option('-H, --header <name:value>', 'header to send to the URL (repeatable)', collect)
    .option('--api', 'the URL is a plain HTTP API, with the tools get, post, put, patch and delete')
    .option('--openapi <url|file>', 'the URL is an HTTP API, with a tool for each operation of this document')
    .option('--tls-cert <credential>', 'stored credential with the client certificate for the URL')
    .option('--tls-key <credential>', 'stored credential with its private key')
    .option('--tls-ca <credential>', 'stored credential with the CA that the URL has its certificate from')
    .option(
      '--stateless',
      'it keeps no data: users share its process, without a volume; for a URL, a lost session is not reported',
    )
    .addOption(
      new Option('--stateful', "as with no flag, but a user's next call fails if their process was replaced").conflicts(
        'stateless',
      ),
    )
    .option(
      '--replicas <n|all>',
      'nodes that run the server (default for add: 1 for a command whose users are not spread, else all)',
    )
    .option('--where <label=value>', 'label that a node must have (repeatable)', collect)
    .option('--spread <label>', 'node label to spread the replicas over')
    .option('--exclusive', 'stop a replica before starting its replacement; add also implies --volume')
    .option(
      '--volume',
      "it keeps the team's data: one process, and one volume at ${QUORATE_VOLUME} if the entry names it, else at $HOME",
    )
    .addOption(
      new Option(
        '--user-volumes',
        "it keeps each person's data: a process and a volume for each user (default for add)",
      ).conflicts(['volume', 'stateless']),
    )
    .option('--domain <name>', 'subject area, for discovery (repeatable)', collect)
    .option('--set <key=value>', 'any other key, such as timeoutMs=5000; null removes it (repeatable)', collect)
}

/** Flags override the file. */
export async function entryFrom(
  terminal: Terminal,
  name: string,
  given: EntryOptions & Context & { target: readonly string[] },
): Promise<Entry> {
  checkServerName(name, given.target)
  const entry = { ...(await fromFile(terminal, name, given)), ...(await fromTarget(terminal, name, given)) }
  const set = (path: readonly string[], value: unknown): void => {
    if (value !== undefined) Object.assign(entry, withValue(entry, path, value))
  }
  for (const [key, value] of variablesOf(given.env)) set(['env', key], value)
  for (const [key, value] of pairs('--header', given.header, /[:=]/)) set(['headers', key], value.trim())
  for (const [key, value] of pairs('--where', given.where, /=/)) set(['placement', 'where', key], value)
  if (given.replicas !== undefined) set(['placement', 'replicas'], replicasOption(given.replicas, given))
  if (given.listen !== undefined) set(['listen'], listenOption(given.listen))
  if (given.api && !entry['api']) set(['api'], true)
  set(['api', 'openapi'], given.openapi)
  set(['tls', 'cert'], given.tlsCert)
  set(['tls', 'key'], given.tlsKey)
  set(['tls', 'ca'], given.tlsCa)
  set(['placement', 'spread'], given.spread)
  set(['placement', 'exclusive'], given.exclusive)
  if (given.volume && !entry['volume']) set(['volume'], true)
  set(['domains'], given.domain)
  for (const [path, value] of sandboxKeysOf(given, entry['sandbox'])) set(path, value)
  for (const [path, value] of packageKeysOf(given, entry['package'])) set(path, value)
  const hasChosenVolume = Boolean(entry['volume'])
  for (const [key, value] of pairs('--set', given.set, /=/))
    set(key.split('.'), parseOrThrow(`--set ${key}`, value, 'yaml'))
  if (
    Object.keys(entry).length === 0 &&
    (given.upload ?? given.install ?? given.stateless ?? given.stateful ?? given.userVolumes) === undefined
  )
    throw new OperatingError(
      'bad-request',
      `give a URL, a command after --, --file or other options; ${given.url === undefined ? 'see --help' : "--url names the Quorate node, and the server's URL follows its name"}`,
    )
  return hasChosenVolume ? entry : ((await given.completeVolume?.(entry)) ?? entry)
}

function listenOption(text: string): ListenSettings {
  const listen = readShortListen(text)
  if (listen === null)
    throw new OperatingError('bad-request', '--listen takes a port and an optional path, for example 8000 or 8000/sse')
  return listen
}

/** Null stands for every eligible node. */
function replicasOption(text: string, { exclusive }: EntryOptions): number | null {
  if (text === 'all' && exclusive === true)
    throw new OperatingError('bad-request', 'an exclusive server needs a number of replicas; give --replicas N')
  if (text === 'all') return null
  if (!/^\d+$/.test(text)) throw new OperatingError('bad-request', '--replicas takes a whole number from 1, or all')
  return wholeNumberOption('--replicas', text, 1)
}

async function fromTarget(
  terminal: Terminal,
  name: string,
  given: Context & { target: readonly string[] },
): Promise<Entry> {
  const [first, ...args] = given.target
  if (first === undefined) return {}
  const isUrl = /^\w+:\/\//.test(first)
  if (!isUrl && !first.trimStart().startsWith('{')) {
    checkCommand(first, args)
    return { command: first, args }
  }
  if (args.length > 0) throw new OperatingError('bad-request', 'a URL or a JSON entry takes no further arguments')
  if (isUrl) return { url: first }
  const wanted = { name, takesOnly: given.isNew, inputs: [], provided: [], platform: 'linux' }
  return entryFromText(terminal, { ...wanted, file: 'the entry', format: 'json', text: first })
}

async function fromFile(
  terminal: Terminal,
  name: string,
  given: EntryOptions & Context & { target: readonly string[] },
): Promise<Entry> {
  const { file, catalog, from, input, env, header, isNew, platform = 'linux' } = given
  const provided = [...variablesOf(env), ...pairs('--header', header, /[:=]/)].map(([key]) => key)
  const wanted = { name, from, provided, platform, takesOnly: isNew, inputs: pairs('--input', input, /=/) }
  if (file !== undefined) return entryFromFile(terminal, { ...wanted, file })
  if (catalog !== undefined) {
    if (given.target.length > 0)
      throw new OperatingError(
        'bad-request',
        '--catalog supplies the command or URL; remove yours, or remove --catalog',
      )
    return (await import('./catalog-entry.ts')).entryFromCatalog(terminal, catalog, wanted, given)
  }
  if ((from ?? input) === undefined) return {}
  throw new OperatingError('bad-request', `--from and --input need --file${isNew ? ' or --catalog' : ''}`)
}

/** Quotes belong to the value, unless the text is a whole line of a shell script, such as `export NAME="a b"`. */
function variablesOf(texts: readonly string[] | undefined): [string, string][] {
  return pairs('--env', texts, /=/).map(([name, value]) => {
    const [, exported] = /^\s*export\s+(\S+)$/.exec(name) ?? []
    if (exported === undefined) return [name, value]
    const [, quote, inner = value] = /^(["'])(.*)\1$/s.exec(value) ?? []
    return [exported, quote === '"' ? inner.replaceAll(/\\(["\\])/g, '$1') : inner]
  })
}

/** The error does not quote the text, which may be a secret. */
function pairs(flag: string, texts: readonly string[] | undefined, separator: RegExp): [string, string][] {
  return (texts ?? []).map((text) => {
    const at = text.search(separator)
    if (at < 1) throw new OperatingError('bad-request', `${flag} takes NAME=VALUE`)
    return [text.slice(0, at), text.slice(at + 1)]
  })
}

function withValue(target: unknown, [key, ...rest]: readonly string[], value: unknown): unknown {
  if (key === undefined) return value
  const members = isObject(target) ? target : {}
  return { ...members, [key]: withValue(members[key], rest, value) }
}
