/**
 * Compiles an OpenAPI 3 or Swagger 2 document to a table of operations. The document is untrusted: nothing in it is
 * fetched, and it has no say in where a request goes. An operation that cannot be served is listed with the reason.
 */
import { parse as parseYaml, YAMLParseError } from 'yaml'
import { pathProblem, percentDecoded } from '../../../../mcp/upstream/api/paths.ts'
import {
  apiMethods,
  type ApiOperation,
  type ApiUploads,
  type OperationTable,
  type SkippedOperation,
} from '../../../../model/server/http-api.ts'
import { decodeText } from '../../../../std/text/decode-text.ts'
import { bodyOf, parametersOf, type Reading } from './inputs.ts'
import {
  claimName,
  listOf,
  membersOf,
  resolved,
  resolvedList,
  textOf,
  Unsupported,
  type Members,
} from './references.ts'
import { Schemas } from './schemas.ts'
import { fromSwagger } from './swagger.ts'
import { uploadsOf } from './uploads.ts'

/**
 * The table as JSON text, or a problem that completes the sentence "the document ...". If the input is not an OpenAPI
 * document, the problem quotes none of it.
 */
export type Compiled = { readonly text: string } | { readonly problem: string }

const operationsMax = 10_000
const tableLengthMax = 16 * 1024 * 1024
const descriptionLengthMax = 1000
const methods = [
  'get',
  'put',
  'post',
  'patch',
  'delete',
  'head',
  'options',
  'trace',
  'query',
  'x-amazon-apigateway-any-method',
]

export function compileDocument(bytes: Uint8Array): Compiled {
  let source: string
  try {
    source = decodeText(bytes)
  } catch (error) {
    return { problem: `cannot be read: ${(error as Error).message}` }
  }
  try {
    const document = upgraded(membersOf(parse(source)))
    if (document === null) return { problem: 'is neither OpenAPI 3 nor Swagger 2; name the JSON or YAML file itself' }
    const table = tableOf(document)
    const [first] = table.skipped
    if (table.operations.length === 0 && table.fileOperations === undefined)
      return { problem: `has no operation${first ? ` that can be served, because ${first.reason}` : ''}` }
    const text = JSON.stringify(table)
    if (table.operations.length + table.skipped.length <= operationsMax && text.length <= tableLengthMax)
      return { text }
    return { problem: `exceeds ${operationsMax} operations, or ${tableLengthMax} bytes of them; remove unused paths` }
  } catch (error) {
    if (error instanceof YAMLParseError) return { problem: syntaxProblem(error) }
    if (error instanceof RangeError) return { problem: 'is nested too deeply' }
    // The converter and the YAML reader assume a valid structure.
    return { problem: 'is malformed; check it with an OpenAPI validator' }
  }
}

/** Some YAML readers accept a quoted text that continues at the start of a line, so published documents have them. */
function syntaxProblem({ code, message, linePos }: YAMLParseError): string {
  const advice =
    code === 'MISSING_CHAR' && /^Missing closing .quote/.test(message)
      ? ': a quoted text does not end, or its next line is not indented; indent it, or convert the document to JSON'
      : '; name the file itself'
  return `is neither valid JSON nor YAML (line ${linePos?.[0].line})${advice}`
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return parseYaml(text, { merge: true, uniqueKeys: false, maxAliasCount: 10_000, logLevel: 'error' })
  }
}

/** An unquoted version is a number in YAML. */
function upgraded(document: Members): Members | null {
  if (/^3(?:\.|$)/.test(String(document['openapi']))) return document
  if (!/^2(?:\.|$)/.test(String(document['swagger']))) return null
  return fromSwagger(document)
}

/**
 * Reads every operation. If a part of the document throws `Unsupported`, only that part is left out, and `skipped`
 * lists it. Operations that need a binary or multipart body are in both `skipped` and `fileOperations`.
 */
function tableOf(document: Members): OperationTable {
  const schemas = new Schemas(document)
  const names = new Set<string>()
  const operations: ApiOperation[] = []
  const fileOperations: ApiOperation[] = []
  const skipped: SkippedOperation[] = []
  const definitions: Record<string, string> = {}
  const orSkip = (subject: Subject, read: () => void): void => {
    try {
      read()
    } catch (error) {
      if (!(error instanceof Unsupported)) throw error
      skipped.push({ ...subject, reason: error.message })
    }
  }
  const namesReachedBy = (references: ReadonlySet<string>): string[] => {
    const reached = schemas.reachedBy(references)
    for (const [key, text] of reached) definitions[key] = text
    return [...reached.keys()]
  }
  const readUploads = (requestBody: unknown, reading: Reading, isOnlyBody: boolean): ApiUploads | null => {
    const references = new Set<string>()
    try {
      const uploads = uploadsOf(requestBody, { ...reading, references })
      return uploads && { ...uploads, definitions: namesReachedBy(references) }
    } catch (error) {
      if (isOnlyBody || !(error instanceof Unsupported)) throw error
      reading.lacks.add('files')
      return null
    }
  }
  const readOperation = (subject: Subject, own: Members, item: Members): void => {
    const parameters = [item, own].flatMap((each) => resolvedList(document, each['parameters']))
    const reading = { document, schemas, references: new Set<string>(), lacks: new Set<string>() }
    const head = operationOf(subject, { servers: item['servers'], ...own, parameters }, reading)
    const body = head.method === 'GET' ? null : bodyOf(own['requestBody'], reading)
    const reached = namesReachedBy(reading.references)
    const uploads = body === null ? null : readUploads(own['requestBody'], reading, body === undefined)
    const lacks = reading.lacks.size > 0 && { lacks: [...reading.lacks] }
    const operation = { ...head, body: body ?? null, definitions: reached, ...lacks, ...(uploads && { uploads }) }
    if (body !== undefined) return void operations.push(operation)
    if (uploads === null) throw new Unsupported('the only multipart type that is supported is multipart/form-data')
    fileOperations.push(operation)
    throw new Unsupported('multipart and binary bodies need api.files')
  }
  const readPath = (path: string, item: Members, read: typeof readOperation): void => {
    for (const [key, given] of operationsIn(item)) {
      const method = key.toUpperCase()
      orSkip({ name: `${method} ${path}`, method, path, isUnnamed: true }, () => {
        const own = resolved(document, given)
        const subject = { name: toolName(textOf(own['operationId']) || `${key} ${path}`, names), method, path }
        orSkip(subject, () => read(subject, own, item))
      })
    }
  }
  const readPaths = (section: string, read: typeof readOperation): void =>
    orSkip({ name: section, method: '', path: '' }, () => {
      for (const [path, item] of Object.entries(resolved(document, document[section])))
        if (!path.startsWith('x-'))
          orSkip({ name: path, method: '', path }, () => readPath(path, resolved(document, item), read))
    })
  readPaths('paths', readOperation)
  readPaths('x-ms-paths', () => {
    throw new Unsupported('x-ms-paths is not supported; call these through a server without a document')
  })
  const basePath = (serverUrls(document)[0] ?? '').replace(/^[^/]*\/\/[^/]*/, '')
  return {
    basePath: /^\/[\w./-]{1,200}$/.test(basePath) ? basePath : '',
    operations,
    skipped,
    definitions,
    ...(fileOperations.length > 0 && { fileOperations }),
  }
}

function operationsIn(item: Members): [method: string, operation: unknown][] {
  const usual = methods.filter((method) => method in item).map((method): [string, unknown] => [method, item[method]])
  return [...usual, ...Object.entries(membersOf(item['additionalOperations']))]
}

type Subject = Omit<SkippedOperation, 'reason'>

/** A valid id stays as it is, such as FastAPI's `read_item_items__id__get`. */
function toolName(id: string, taken: Set<string>): string {
  if (!/^[A-Za-z\d][\w-]{0,127}$/.test(id) || taken.has(id)) return claimName(id, taken)
  taken.add(id)
  return id
}

function operationOf(
  subject: Subject,
  operation: Members,
  reading: Reading,
): Omit<ApiOperation, 'body' | 'definitions'> {
  const { document } = reading
  const method = apiMethods.find((each) => each === subject.method)
  if (method === undefined) throw new Unsupported(`the method ${subject.method} is not supported`)
  // Documents add a fragment to give one path several operations.
  const path = percentDecoded(subject.path.replace(/#[^=]*$/, '')) ?? ''
  if (!path.startsWith('/') || /[?#;]/.test(path) || /%2f/i.test(subject.path) || pathProblem(path) !== null)
    throw new Unsupported('the path is not a plain path below the base URL')
  const own = serverUrls(operation)
  const common = serverUrls(document)
  if (own.length > 0 && common.length > 0 && !own.some((url) => common.includes(url)))
    throw new Unsupported('the document names another server for the request')
  if (method === 'GET') checkUnsentBody(resolved(document, operation['requestBody']), reading)
  return {
    name: subject.name,
    description: descriptionOf(operation) || `${method} ${path}`,
    method,
    path,
    accept: acceptOf(operation),
    parameters: parametersOf(path, listOf(operation['parameters']), reading),
  }
}

function checkUnsentBody({ required, content }: Members, { lacks }: Reading): void {
  if (required === true) throw new Unsupported('a GET with a body is not supported')
  // Stripe declares an optional, empty body for every GET.
  const isEmpty = ({ schema }: Members): boolean => JSON.stringify(membersOf(schema)['properties']) === '{}'
  if (!Object.values(membersOf(content)).map(membersOf).every(isEmpty)) lacks.add('a body with a GET')
}

function serverUrls({ servers }: Members): string[] {
  return listOf(servers).map((server) => textOf(membersOf(server)['url']).replace(/\/$/, ''))
}

function descriptionOf({ summary, description, deprecated }: Members): string {
  const parts = new Set([deprecated === true ? 'Deprecated.' : '', textOf(summary).trim(), textOf(description).trim()])
  const text = [...parts].filter((part) => part !== '').join('\n\n')
  if (text.length <= descriptionLengthMax) return text
  // Half of a word could be half of a secret, which no mask would find.
  return `${text.slice(0, descriptionLengthMax).replace(/[!-~]*$|[\uD800-\uDBFF]$/, '')}…`
}

/** Some APIs answer only a request for their own JSON type. */
function acceptOf({ responses }: Members): string | null {
  const types = Object.entries(membersOf(responses)).flatMap(([status, response]) =>
    status.startsWith('2') ? Object.keys(membersOf(membersOf(response)['content'])) : [],
  )
  return types.includes('application/json') ? null : (types.find((type) => /^[ -~]+\+json[ -~]*$/.test(type)) ?? null)
}
