/**
 * `server add --catalog`: makes an entry of a published server's `server.json`. Anybody can publish one, so the user
 * first sees who did and what it would run, and must agree.
 */
import { readServerFile, type ServerFile } from '../../../config/server-files/read.ts'
import type { Setting } from '../../../config/server-files/settings.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isSecretName, redacted, redactText } from '../../../model/secrets.ts'
import { isObject } from '../../../std/is-object.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { requireConsent, type Consent } from '../../question.ts'
import { Catalog, publishedText, type Published } from './catalog-client.ts'
import { readWithAnswers } from './server-file.ts'

type Entry = Record<string, unknown>

/** `reference` is ID[@VERSION]. */
export async function entryFromCatalog(
  terminal: Terminal,
  reference: string,
  wanted: Omit<ServerFile, 'file' | 'text'>,
  consent: Consent,
): Promise<Entry> {
  const catalog = new Catalog(terminal)
  const { name, version, description, status, statusMessage, packages, remotes } = await find(catalog, reference)
  say(terminal, `${name} ${publishedText(version)}, from the catalog at ${catalog.origin}`)
  say(terminal, `  publisher: ${publisherOf(name)}`)
  if (description !== '') say(terminal, `  description: ${publishedText(description, 200)}`)
  if (status !== 'active') warn(terminal, `this version is ${publishedText(status, 40)}${reasonOf(statusMessage)}`)
  // With only these members, the text cannot be taken for another format, such as a whole entry.
  const file = { ...wanted, file: 'server.json', text: JSON.stringify({ name, version, packages, remotes }) }
  const { entry, settings, inputs } = await readWithAnswers(terminal, file)
  const shown = readServerFile({ ...file, inputs: withoutSecrets(inputs, settings) }).entry ?? entry
  for (const line of linesOf(shown)) say(terminal, `  ${visible(line)}`)
  await requireConsent(
    terminal,
    consent,
    'Anybody can publish a server. Add this one?',
    'anybody can publish a server, so check the lines above, and add --yes',
  )
  return entry
}

async function find(catalog: Catalog, reference: string): Promise<Published> {
  const [, id, version = 'latest'] = /^([a-z\d][a-z\d.-]*\/[\w.-]+)(?:@(\w.*))?$/i.exec(reference) ?? []
  if (id === undefined)
    throw new OperatingError(
      'bad-request',
      '--catalog takes ID or ID@VERSION, such as io.github.example/postgres@1.2.0; "server search WORD" lists the ids',
    )
  const found = await catalog.version(id, version)
  if (found !== null && found.status !== 'deleted') return found
  const advice =
    version === 'latest' ? '"server search WORD" lists its servers' : `for the latest version, give only ${id}`
  const problem =
    found === null
      ? `has no ${reference}`
      : `has deleted ${id}@${publishedText(found.version)}${reasonOf(found.statusMessage)}`
  throw new OperatingError('not-found', `the catalog at ${catalog.origin} ${problem}; ${advice}`)
}

const reasonOf = (message: string): string => message && ` (${publishedText(message)})`

/** An id starts with a reversed domain name. The official catalog verifies that its publisher owns that name. */
function publisherOf(id: string): string {
  const [namespace = ''] = id.split('/')
  const [, account] = /^io\.github\.(.+)$/i.exec(namespace) ?? []
  return account === undefined
    ? `the owner of ${namespace.split('.').toReversed().join('.')}`
    : `the GitHub account ${account}`
}

/** Many publishers mark no secret, so a name counts too. `true` and `false` stay, because they decide on a switch. */
function withoutSecrets(inputs: ServerFile['inputs'], settings: readonly Setting[]): ServerFile['inputs'] {
  const isSecret = (name: string): boolean =>
    isSecretName(name) || settings.some((each) => each.name === name && each.isSecret)
  return inputs.map(([name, value]) => [
    name,
    isSecret(name) && !['true', 'false'].includes(value) ? redacted : redactText(value),
  ])
}

/** Everything that the publisher decides. A variable such as NODE_OPTIONS can run code too. Nothing is shortened. */
function linesOf({ url, headers, command, args, env, listen, sandbox }: Entry): string[] {
  const members = (map: unknown): [string, unknown][] => Object.entries(isObject(map) ? map : {})
  const words = [command, args].flat().map((word) => shellWord(String(word)))
  return [
    typeof url === 'string' ? `URL: ${url}` : `command: ${words.join(' ')}`,
    ...members(headers).map(([name, value]) => `header: ${name}: ${String(value)}`),
    ...members(env).map(([name, value]) => `variable: ${name}=${shellWord(String(value))}`),
    ...(isObject(listen) ? [`listens on: ${String(listen['port'])}${String(listen['path'])}`] : []),
    ...(sandbox === false ? ['sandbox: none'] : []),
  ]
}

/**
 * Shows invisible characters as escapes, so that the line is what would run. A second space in a row counts as one,
 * because many spaces could push the start of a line off the screen, and make its end look like a line of its own.
 */
function visible(line: string): string {
  return line.replaceAll(
    /[\p{Cc}\p{Cf}\p{Default_Ignorable_Code_Point}]|[^\S ]|(?<= ) /gu,
    (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`,
  )
}
