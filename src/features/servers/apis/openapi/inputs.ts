/** Reads the parameters and the body of one operation. Credentials are left out, because the entry supplies them. */
import { headerNamePattern, isProtectedHeader } from '../../../../model/server/http-api.ts'
import type { ApiBody, ApiParameter, ValueStyle } from '../../../../model/server/http-api.ts'
import { claimName, listOf, membersOf, resolved, textOf, Unsupported, type Members } from './references.ts'
import type { Schemas } from './schemas.ts'
import { keptStyles } from './swagger.ts'

export type Reading = {
  readonly document: Members
  readonly schemas: Schemas
  /** Collects what the operation's schemas refer to. */
  readonly references: Set<string>
  /** Collects the optional inputs that are left out. */
  readonly lacks: Set<string>
}

/** Tools have these arguments besides their parameters. */
const ownArguments = ['body', 'headers', 'nextPage', 'unfollowable']
const argumentPattern = /^(?!__proto__)[\w.-]{1,64}$/

/** In `declared`, a later parameter overrides an earlier one. */
export function parametersOf(path: string, declared: readonly unknown[], reading: Reading): ApiParameter[] {
  const { document, schemas, references } = reading
  // Some documents forget to declare a parameter of the path.
  const inPath = Array.from(path.matchAll(/\{([^{}]*)\}/g), ([, name]) => name)
  const all = [...inPath.map((name) => ({ name, in: 'path' })), ...declared].map((each) => resolved(document, each))
  const distinct = new Map(all.map((each) => [`${textOf(each['in'])} ${textOf(each['name'])}`, each]))
  const taken = new Set(ownArguments)
  const parameters: ApiParameter[] = []
  for (const parameter of distinct.values()) {
    const name = textOf(parameter['name'])
    const place = textOf(parameter['in'])
    const isRequired = place === 'path' || parameter['required'] === true
    if (place === 'path' ? !inPath.includes(name) : isCredential(document, name, parameter)) continue
    if (place === 'header' && !isCallersHeader(name)) continue
    if (place !== 'path' && place !== 'query' && place !== 'header') {
      if (isRequired) throw new Unsupported(`a ${place} parameter is required`)
      reading.lacks.add(place === 'cookie' ? 'cookies' : 'parameters outside the path, query and headers')
      continue
    }
    const wanted = taken.has(name) ? `${place}_${name}` : name
    const argument = argumentPattern.test(wanted) && !taken.has(wanted) ? wanted : claimName(wanted, taken, 64)
    taken.add(argument)
    const [mediaType = '', content] = Object.entries(membersOf(parameter['content']))[0] ?? []
    const schema = parameter['schema'] ?? membersOf(content)['schema']
    parameters.push({
      argument,
      name,
      in: place,
      isRequired,
      types: schemas.typesOf(schema),
      schema: described(schemas.argument(schema, references), parameter),
      ...styleOf(parameter, mediaType, place === 'query' ? 'form' : 'simple'),
    })
  }
  return parameters
}

/** In order of preference. Kubernetes offers several kinds of patch, of which only a merge patch fits its schema. */
const bodyKinds = [
  [/^application\/json\b(?!-)/i, 'json'],
  [/^application\/merge-patch\+json/i, 'json'],
  [/^[^;]*[/+]json\s*(?:;|$)|^(?:\*|application)\/\*/i, 'json'],
  [/^application\/x-www-form-urlencoded/i, 'form'],
  [/^text\/|[/+-](?:xml|yaml|ndjson|graphql|sql)\b/i, 'text'],
] as const

export const isBodyType = (type: string): boolean => bodyKinds.some(([pattern]) => pattern.test(type))

/** Null without a body. Undefined if it is neither JSON, a form nor text. */
export function bodyOf(requestBody: unknown, { document, schemas, references }: Reading): ApiBody | null | undefined {
  const body = resolved(document, requestBody)
  const content = resolved(document, body['content'])
  const offered = Object.keys(content).filter((type) => /^[ -~]+$/.test(type))
  if (offered.length === 0) return null
  for (const [pattern, kind] of bodyKinds) {
    const type = offered.find((each) => pattern.test(each))
    if (type === undefined) continue
    const { schema: given, encoding } = resolved(document, content[type])
    const schema = kind === 'text' ? { type: 'string', contentMediaType: type } : schemas.body(given, references)
    if (schema['format'] === 'binary') continue
    const styles = Object.entries(membersOf(encoding)).map(([field, each]): [string, ValueStyle] => [
      field,
      styleOf(membersOf(each), textOf(membersOf(each)['contentType']), 'form'),
    ])
    const usualType = kind === 'json' ? 'application/json' : 'text/plain'
    return {
      kind,
      mediaType: type.includes('*') ? usualType : type,
      isRequired: body['required'] === true,
      schema: described(kind === 'form' ? withoutCredentials(document, schema) : schema, body),
      styles: Object.fromEntries([...styles, ...(kind === 'form' ? keptStyles(membersOf(given)) : [])]),
    }
  }
  return undefined
}

export function styleOf({ style: given, explode }: Members, mediaType: string, usual: string): ValueStyle {
  const style = textOf(given) || (mediaType.includes('json') ? 'json' : usual)
  return { style, explode: typeof explode === 'boolean' ? explode : style === 'form' }
}

function described(schema: Members, { description }: Members): Members {
  return textOf(description) === '' ? schema : { ...schema, description }
}

/** OpenAPI says to ignore parameters for `Accept` and `Content-Type`. */
function isCallersHeader(name: string): boolean {
  return headerNamePattern.test(name) && !isProtectedHeader(name) && !/^(?:accept|content-type)$/i.test(name)
}

/** A `token` outside the headers may also be a cursor or the subject of the request, so its description decides. */
export function isCredential(document: Members, name: string, { in: place, description }: Members): boolean {
  const schemes = Object.values(membersOf(membersOf(document['components'])['securitySchemes'])).map(membersOf)
  if (schemes.some((each) => each['in'] === place && textOf(each['name']).toLowerCase() === name.toLowerCase()))
    return true
  const isNamedSo = /^(?:x-)?(?:api[-_]?key|(?:(?:access|auth|api|private)[-_]?)?token)$/i.test(name)
  return isNamedSo && (place === 'header' || /^authentication token/i.test(textOf(description)))
}

function withoutCredentials(document: Members, schema: Members): Members {
  const fields = membersOf(schema['properties'])
  const hidden = Object.keys(fields).filter((name) => isCredential(document, name, membersOf(fields[name])))
  if (hidden.length === 0) return schema
  return {
    ...schema,
    properties: Object.fromEntries(Object.entries(fields).filter(([name]) => !hidden.includes(name))),
    required: listOf(schema['required']).filter((name) => !hidden.includes(String(name))),
  }
}
