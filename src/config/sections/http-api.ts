/** The `api` key, which makes a plain HTTP API a server. */
import { z } from 'zod'
import {
  headerNamePattern,
  hidesWriteOutcome,
  isDocumentUrl,
  isProtectedHeader,
  statusMeanings,
  type ApiSettings,
} from '../../model/server/http-api.ts'
import { optionalFlag, optionalText, structure, textList } from '../keys.ts'
import type { ServerConfig } from '../server-schema.ts'
import type { Source } from '../source.ts'
import { valueAt } from '../values.ts'
import { declaredSecrets, secretLengthMin } from '../../model/secrets.ts'

const headerNames = { expected: 'a list of header names', test: (name: string) => headerNamePattern.test(name) }

/** YAML reads an id that is not in quotes as a number. */
const publicValue = z.union([z.string().min(1).max(8192), z.int().transform(String)])

const settings = z.strictObject({
  openapi: optionalText({
    about: 'OpenAPI or Swagger document whose operations become the tools',
    expected: 'an http or https URL, or the path of a file',
    test: (value) => (isDocumentUrl(value) ? URL.canParse(value) : value !== '' && !value.includes('://')),
  }),
  digest: optionalText({
    about: 'the stored operations of that document; the node fills it in',
    expected: 'the 64 hex digits that the upload of a document has returned',
    test: (value) => /^[\da-f]{64}$/.test(value),
  }),
  requestHeaders: textList({ about: 'further headers that a caller may set', ...headerNames }),
  responseHeaders: textList({ about: 'further headers that a caller may see', ...headerNames }),
  public: structure(z.array(publicValue).max(100).nullable().default(null), {
    about: 'values of url or headers that are no secrets, and stay unmasked',
    expected: 'a list of up to 100 texts; put a long number in quotes',
  }),
  statuses: structure(
    z
      .record(z.string().regex(/^[2-5]\d\d$/), z.enum(statusMeanings))
      .nullable()
      .default(null),
    {
      about: 'what the API means by a status: a result, an error without effect, or a request to wait',
      expected: 'a map from statuses between 200 and 599 to ok, error or wait, such as {303: ok}',
    },
  ),
  files: optionalFlag('tools send and receive files: base64, multipart, file and saveAs'),
  description: optionalText({
    about: "opens each tool's description",
    expected: 'a text of up to 500 characters',
    test: (value) => value.trim() !== '' && value.length <= 500,
  }),
})

const fromFlag = (value: unknown): unknown => (value === true ? {} : value === false ? null : value)

export const apiKey = structure(z.preprocess(fromFlag, settings.nullable()).default(null), {
  about: 'url is a plain HTTP API instead of an MCP server',
  expected: 'true, false or a map such as {openapi: https://example.org/openapi.json}',
})

/** Holds the tools for which an entry writes `readOnly: false`. The parsed entry cannot tell that from the default. */
export const writingTools = Symbol('writingTools')

export function checkApi(path: readonly string[], server: ServerConfig, source: Source): void {
  const { api, type, protocol, tools } = server
  if (api === null) return
  const mcpOnly = 'applies only to an MCP server; remove it, or remove api'
  if (type === 'sse') source.reject([...path, 'type'], `sse ${mcpOnly}`)
  if (protocol !== 'auto') source.reject([...path, 'protocol'], mcpOnly)
  for (const [index, name] of api.requestHeaders.entries())
    if (isProtectedHeader(name))
      source.reject(
        [...path, 'api', 'requestHeaders', index],
        `no caller may set ${name}, because it decides where a request goes or in whose name; set it in headers`,
      )
  for (const [index, name] of api.responseHeaders.entries())
    if (/^(?:(?:set-)?cookie|authorization)$/i.test(name))
      source.reject([...path, 'api', 'responseHeaders', index], `${name} holds a credential; remove it`)
  checkPublicValues(path, server, source)
  checkStatuses([...path, 'api', 'statuses'], api.statuses, source)
  server[writingTools] = Object.keys(tools).filter(
    (name) => !tools[name]?.readOnly && valueAt(source.values, [...path, 'tools', name, 'readOnly']) !== undefined,
  )
}

function checkStatuses(path: readonly string[], statuses: ApiSettings['statuses'], source: Source): void {
  for (const [key, meaning] of Object.entries(statuses ?? {})) {
    const status = Number(key)
    const warn = (text: string): void => source.warn([...path, key], text)
    if (hidesWriteOutcome(status)) warn(`applies only to reads; a write that gets ${status} has an unknown outcome`)
    else if (status >= 500 && meaning === 'ok')
      warn(`a write that gets ${status} now counts as done, although it may not be`)
    else if (status >= 500 || (status < 300 && meaning !== 'ok'))
      warn(`a write that gets ${status} now counts as not executed; if the API has executed it, it may run twice`)
  }
}

function checkPublicValues(path: readonly string[], server: ServerConfig, source: Source): void {
  const { api, url, headers, oauth, endpoints } = server
  if (!api?.public) return
  const link = { kind: 'http', url: url ?? '', headers, transport: 'inferred', ...(oauth && { oauth }) } as const
  const declared = declaredSecrets({ link, endpoints, api, nodeEnv: {}, credentials: source.secretValues })
  for (const [index, value] of api.public.entries())
    if (declared.some((secret) => secret.length >= secretLengthMin && value.includes(secret)))
      source.reject(
        [...path, 'api', 'public', index],
        "is a password, stands under a secret's name or comes from such a variable, so it is always masked; remove it",
      )
}

export function apiSettingsOf({ api, [writingTools]: writing = [] }: ServerConfig): ApiSettings | null {
  if (api === null) return null
  return {
    ...api,
    requestHeaders: api.requestHeaders.map((name) => name.toLowerCase()),
    responseHeaders: api.responseHeaders.map((name) => name.toLowerCase()),
    writingTools: writing,
  }
}
