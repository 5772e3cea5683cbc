/** Reads the binary and multipart bodies of one operation, which only an entry with `api.files` serves. */
import type { ApiMultipart, MultipartField, ApiUploads } from '../../../../model/server/http-api.ts'
import { isBodyType, isCredential, styleOf, type Reading } from './inputs.ts'
import { listOf, membersOf, resolved, textOf, type Members } from './references.ts'
import { keptStyles } from './swagger.ts'

const fileSchema = {
  type: 'object',
  properties: Object.fromEntries(['filename', 'contentType', 'base64', 'file'].map((key) => [key, { type: 'string' }])),
  additionalProperties: false,
}

export function uploadsOf(requestBody: unknown, reading: Reading): Omit<ApiUploads, 'definitions'> | null {
  const { document } = reading
  const body = resolved(document, requestBody)
  const content = resolved(document, body['content'])
  const offered = Object.keys(content).filter((type) => /^[ -~]+$/.test(type))
  const schemaOf = (type: string): Members => resolved(document, resolved(document, content[type])['schema'])
  const form = offered.find((type) => /^multipart\/form-data/i.test(type))
  const binary = offered.find((type) => !/^multipart\//i.test(type) && (!isBodyType(type) || isBinary(schemaOf(type))))
  if (form === undefined && binary === undefined) return null
  return {
    isRequired: body['required'] === true,
    mediaType: binary?.includes('*') ? 'application/octet-stream' : (binary ?? null),
    multipart: form === undefined ? null : multipartOf(resolved(document, content[form]), reading),
  }
}

function multipartOf({ schema, encoding }: Members, reading: Reading): ApiMultipart {
  const { document, schemas, references } = reading
  const { properties, required } = flattened(document, schema, 0)
  const swaggerStyles = new Map(keptStyles({ properties }))
  const shown = new Map<string, unknown>()
  const fields = new Map<string, MultipartField>()
  for (const [name, given] of Object.entries(properties)) {
    const property = resolved(document, given)
    if (property['readOnly'] === true || isCredential(document, name, property)) continue
    const encoded = membersOf(membersOf(encoding)[name])
    const contentType = /^[\w.+-]+\/[\w.+-]+$/.exec(textOf(encoded['contentType']))?.[0]
    const kind = kindOf(property, encoded, reading)
    fields.set(name, { kind, contentType, style: swaggerStyles.get(name) ?? styleOf(encoded, '', 'form') })
    const file = schemas.typesOf(property).includes('array') ? { type: 'array', items: fileSchema } : fileSchema
    const description = textOf(property['description']) || undefined
    shown.set(name, kind === 'file' ? { ...file, description } : schemas.body(given, references))
  }
  const needed = [...shown.keys()].filter((name) => required.includes(name))
  return {
    schema: { type: 'object', properties: Object.fromEntries(shown), ...(needed.length > 0 && { required: needed }) },
    fields: Object.fromEntries(fields),
  }
}

/** OpenAPI sends an object as JSON, and each item of a list as a part of its own. */
function kindOf(property: Members, encoded: Members, { document, schemas }: Reading): MultipartField['kind'] {
  const variants = [property, ...partsOf(property)].map((each) => resolved(document, each))
  const items = variants.map((each) => resolved(document, each['items']))
  if ([...variants, ...items].some(isBinary)) return 'file'
  const types = schemas.typesOf(property)
  if (types.includes('string') || encoded['style'] !== undefined) return 'text'
  if (types.includes('object') || (types.includes('array') && textOf(encoded['contentType']).includes('json')))
    return 'json'
  return items.some((each) => schemas.typesOf(each).includes('object')) ? 'objects' : 'text'
}

function isBinary({ type, format, contentMediaType, contentEncoding }: Members): boolean {
  const isRaw =
    contentMediaType !== undefined && contentEncoding === undefined && !/json|^text\//.test(textOf(contentMediaType))
  return type === 'file' || format === 'binary' || isRaw
}

const partsOf = ({ allOf, anyOf, oneOf }: Members): unknown[] => [allOf, anyOf, oneOf].flatMap(listOf)

/** The properties of a schema, its parts and its alternatives. An alternative requires nothing. */
function flattened(document: Members, given: unknown, depth: number): { properties: Members; required: unknown[] } {
  const schema = resolved(document, given)
  const parts = depth < 4 ? partsOf(schema).map((part) => flattened(document, part, depth + 1)) : []
  const own = { properties: membersOf(schema['properties']), required: listOf(schema['required']) }
  return {
    properties: Object.fromEntries([...parts, own].flatMap(({ properties }) => Object.entries(properties))),
    required: [...parts.slice(0, listOf(schema['allOf']).length), own].flatMap(({ required }) => required),
  }
}
