import { UriTemplate } from '@modelcontextprotocol/sdk/shared/uriTemplate.js'
import { TemplateMatcher } from '../../mcp/routing/resource-template.ts'
import type { JsonObject } from '../content.ts'
import { ResourceError } from '../errors.ts'
import { checkArguments } from './arguments.ts'
import type { Definition } from './definition.ts'
import { matchLeniently } from './lenient-templates.ts'
import type { Context, ResourceOutput } from './types.ts'

/** Reads the resource with this URI, or else from the first template that matches it. Undefined if there is none. */
export async function readResource(
  definition: Definition,
  uri: string,
  contextFor: (owner: Definition) => Context,
): Promise<JsonObject[] | undefined> {
  const resource = definition.resources.get(uri)
  if (resource !== undefined) {
    const context = contextFor(resource.owner)
    return contentsOf(await resource.item.load(context.session, context), uri, resource.item.mimeType)
  }
  // A variable takes a `/` only if no template matches without that.
  for (const takesSlashes of [false, true])
    for (const [template, { item, owner }] of definition.templates) {
      const isLenient = owner.dialect.hasLenientArguments
      const strict = takesSlashes ? null : match(template, uri)
      const values = isLenient && (takesSlashes || strict) ? decoding(() => matchLeniently(template, uri)) : strict
      if (values === null) continue
      if (!isLenient) {
        // A loader with several templates may declare arguments that this template lacks.
        const { variableNames } = new UriTemplate(template)
        const declared = item.arguments?.filter(({ name }) => variableNames.includes(name)) ?? []
        checkArguments({ name: item.name, arguments: declared }, strict ?? {}, owner.dialect)
      }
      const context = contextFor(owner)
      return contentsOf(await item.load(values as Record<string, string>, context.session, context), uri, item.mimeType)
    }
  return undefined
}

/** Returns the decoded variables. The SDK alone would require all query parameters, in the template's order. */
function match(template: string, uri: string): Record<string, string> | null {
  const [pathTemplate, queryTemplate] = splitAt(template, '{?')
  const [path, query] = queryTemplate === '' ? [uri, ''] : splitAt(uri, '?')
  if (!new TemplateMatcher(path).matches(pathTemplate)) return null
  const variables = Object.entries(new UriTemplate(pathTemplate).match(path) ?? {})
  const { variableNames } = new UriTemplate(queryTemplate)
  return Object.fromEntries([
    ...variables.map(([name, value]) => [name, decoding(() => decodeURIComponent(String(value)))] as const),
    ...[...new URLSearchParams(query)].filter(([name]) => variableNames.includes(name)),
  ])
}

function splitAt(text: string, marker: string): [string, string] {
  const at = text.indexOf(marker)
  return at === -1 ? [text, ''] : [text.slice(0, at), text.slice(at)]
}

function decoding<Value>(decode: () => Value): Value {
  try {
    return decode()
  } catch {
    throw new ResourceError('the URI has an invalid percent-encoding; write a literal % as %25')
  }
}

function contentsOf(output: ResourceOutput, uri: string, mimeType: string | undefined): JsonObject[] {
  const base = { uri, ...(mimeType !== undefined && { mimeType }) }
  if (typeof output === 'string') return [{ ...base, text: output }]
  if (output instanceof Uint8Array) return [{ ...base, blob: Buffer.from(output).toString('base64') }]
  return [output].flat().map((body: JsonObject | undefined) => {
    if (typeof (body?.['text'] ?? body?.['blob']) === 'string') return { ...base, ...body, uri: body?.['uri'] ?? uri }
    throw new TypeError('load must return a string, bytes, { text } or { blob }')
  })
}
