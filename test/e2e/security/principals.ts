/** API keys for several principals, and requests in their names. */
import { asWritten } from '../../as-written.ts'
import { waitFor } from '../../wait.ts'

export const keyOf = (name) => `key-of-${name}-0123456789`

export const apiKeysOf = (roles: Record<string, string>) =>
  Object.entries(roles).map(([name, role]) => ({ name, key: keyOf(name), roles: [role] }))

/** Everything that the nodes have answered, to search for planted values. */
export const answers: string[] = []

/** `who` is the name of a key in the file, or a created key or token. */
export async function send(node, who: string, route: string, body?: object) {
  const [method, path] = route.split(' ')
  const headers = {
    'content-type': 'application/json',
    authorization: `Bearer ${who.includes('.') ? who : keyOf(who)}`,
  }
  const response = await fetch(`${node.url}/v1${path}`, {
    method,
    headers,
    body: JSON.stringify(asWritten(route, body)),
  })
  const text = await response.text()
  answers.push(text)
  return { status: response.status, text, body: text.startsWith('{') ? JSON.parse(text) : null }
}

/** Repeats the request until its answer meets the condition. */
export function sendUntil(node, who: string, route: string, condition: (body) => unknown, body?: object) {
  let last
  const probe = async () => {
    last = await send(node, who, route, body)
    if (condition(last.body)) return last.body
    await new Promise((resolve) => setTimeout(resolve, 50))
    return false
  }
  return waitFor(() => `${String(condition)}: ${last?.text.slice(0, 1500)}`, probe, 30_000)
}
