/**
 * Finds the operation that an API would choose for a path. Without this, `/users/{name}` with the name `export` would
 * call `/users/export`, which a filter or a policy may forbid.
 */
import type { OperationTable } from '../../../model/server/http-api.ts'
import { wildcardMatcher } from '../../../std/text/wildcard.ts'

type Operation = Readonly<Record<'name' | 'method' | 'path', string>>
type Route = { readonly name: string; readonly literals: number; readonly segments: ((text: string) => boolean)[] }

export const placeholder = /\{([^{}]*)\}/g

export class Routes {
  /** By method and number of segments. */
  readonly #routes = new Map<string, Route[]>()

  constructor({ operations, skipped }: OperationTable) {
    for (const { name, method, path } of [...operations, ...skipped]) {
      const segments = segmentsOf(path.replaceAll(placeholder, '*')).map(wildcardMatcher)
      const key = `${method} ${segments.length}`
      const routes = this.#routes.get(key) ?? []
      routes.push({ name, literals: literalsOf(path), segments })
      this.#routes.set(key, routes)
    }
  }

  /**
   * A more specific operation that matches the path. It is decoded, because some servers decode before they route. If
   * the path ends in an empty value, any other operation that matches is more specific.
   */
  rivalOf({ name, method, path }: Operation, decoded: string, endsEmpty: boolean): string | undefined {
    const segments = segmentsOf(decoded)
    const literals = endsEmpty ? -1 : literalsOf(path)
    const isRival = (route: Route): boolean =>
      route.name !== name &&
      route.literals > literals &&
      route.segments.every((matches, at) => matches(segments[at] ?? ''))
    return this.#routes.get(`${method} ${segments.length}`)?.find(isRival)?.name
  }

  /** The most specific operation that matches the decoded path. */
  operationAt(method: string, decoded: string): string | undefined {
    const segments = segmentsOf(decoded)
    const routes = this.#routes.get(`${method} ${segments.length}`) ?? []
    const matching = routes.filter((route) => route.segments.every((matches, at) => matches(segments[at] ?? '')))
    return matching.toSorted((a, b) => b.literals - a.literals)[0]?.name
  }
}

/** Many routers ignore case and a final slash. */
function segmentsOf(path: string): string[] {
  return path.toLowerCase().replace(/\/$/, '').split('/')
}

function literalsOf(template: string): number {
  return template.replace(/\/$/, '').replaceAll(placeholder, '').length
}
