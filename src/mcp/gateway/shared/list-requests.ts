/** Recognizes list requests, which are the same in both eras. */
import { jsonAt, jsonScalar, sliceJson, type JsonText } from '../../../std/json/json-text.ts'
import type { ListKind } from '../../routing/listing.ts'

export const listMethods: Readonly<Record<string, ListKind>> = {
  'tools/list': 'tools',
  'resources/list': 'resources',
  'resources/templates/list': 'resourceTemplates',
  'prompts/list': 'prompts',
}

/** Some clients send `null` for the first page. */
export function cursorOf(params: JsonText): unknown {
  const range = jsonAt(params, ['cursor'])
  return range === undefined || sliceJson(params, range) === 'null' ? undefined : jsonScalar(params, range)
}

/** The list that a request asks for, or in which it names an entry. */
export function listOf(method: string): ListKind {
  if (Object.hasOwn(listMethods, method)) return listMethods[method] ?? 'tools'
  return method.startsWith('resources/') ? 'resources' : method.startsWith('tools/') ? 'tools' : 'prompts'
}
