/** In JSON, bytes become base64 text. As the whole body of a request to an API, that text would replace the bytes. */
import { ValueError } from '../../../expressions/budget.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Draft, TaskRef } from './draft.ts'

/** `encoded` has the texts that stand for bytes in `given`. Throws ValueError. */
export function refuseBytesAsText(
  { ports }: Draft,
  { action }: TaskRef,
  given: unknown,
  encoded: readonly unknown[],
): void {
  if (action.kind !== 'tool' || !isObject(given)) return
  const name = ports.textBodiesOf?.(action.tool).find((each) => given[each] !== '' && encoded.includes(given[each]))
  if (name === undefined) return
  throw new ValueError(
    `the argument ${name} is bytes, and the API would get them as base64 text; set api.files on its server and use the argument base64, or convert them with string() or base64.encode()`,
  )
}
