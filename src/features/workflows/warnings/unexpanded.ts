/** Finds `${{ }}`, `${credential:}` and `${personal:}` in places where they stay text. */
import { isObject } from '../../../std/is-object.ts'
import type { Path, Problem } from '../definition/problems.ts'

/** Relative to the innermost step. Null outside the steps. */
function withinStep(path: Path): Path | null {
  return path[0] === 'steps' || path[0] === 'finally' ? (withinStep(path.slice(2)) ?? path.slice(2)) : null
}

const isDescription = (path: Path): boolean => (withinStep(path) ?? path)[0] === 'description'

/** The name of the place, if it takes any text as it is written. The compiler evaluates or checks the other places. */
export function literalPlaceOf(path: Path): string | null {
  if (isDescription(path)) return 'a description'
  if (path[0] === 'inputs') return 'a schema'
  if (path[0] === 'schedule') return 'a schedule'
  const [key, inner] = withinStep(path) ?? []
  if (key === 'model' && inner === 'tools') return 'the name of a tool'
  return (key === 'approval' || key === 'signal' || key === 'model') && inner === 'schema' ? 'a schema' : null
}

export function* checkUnexpanded(value: unknown, path: Path = []): Generator<Problem> {
  if (Array.isArray(value) || isObject(value))
    for (const [key, member] of Array.isArray(value) ? value.entries() : Object.entries(value))
      yield* checkUnexpanded(member, [...path, key])
  if (typeof value !== 'string') return
  const place = literalPlaceOf(path)
  if (place !== null && value.includes('${{'))
    yield {
      path,
      message: `\${{ }} is not evaluated in ${place}; write a constant, or compute the value where a step uses it`,
    }
  const [reference] = /\$\{(?:credential|personal):[\w.-]+\}/.exec(value) ?? []
  const isProse = place !== null && path.at(-1) === 'description'
  if (reference !== undefined && !isProse)
    yield {
      path,
      message: `${reference} is passed as text; put it in the server's env, headers or url, or use a secret input`,
    }
}
