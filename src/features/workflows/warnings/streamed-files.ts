/** Finds steps whose tool cannot reach their files. Only an HTTP API with `api.files` finds a file by its bare name. */
import { fileArgumentOf } from '../../../model/server/http-api.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Problem } from '../definition/problems.ts'
import type { Definition } from '../definition/schema.ts'
import { usesOf } from '../definition/uses.ts'

type ToolLookup = (name: string) => { readonly inputSchema?: unknown } | undefined

export function* checkStreamedFiles(definition: Definition, toolOf: ToolLookup): Generator<Problem> {
  for (const { path, call } of usesOf(definition)) {
    if (call.files === undefined || /\bstep\s*[.[]/.test(JSON.stringify(call.arguments ?? null))) continue
    const schema = toolOf(call.tool ?? '')?.inputSchema
    if (!isObject(schema)) continue
    if (Object.keys(schema['properties'] ?? {}).some((name) => fileArgumentOf(name, schema) === 'saveAs')) continue
    const message = 'the tool cannot find the files; pass it step.dir or step.url, or for an HTTP API, set api.files'
    yield { path: [...path, 'files'], message }
  }
}
