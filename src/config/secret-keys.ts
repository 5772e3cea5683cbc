import { isSecretName, mayBeSecretVariable, redactArguments, redacted, redactSetting } from '../model/secrets.ts'
import { isObject } from '../std/is-object.ts'
import { keyText, type Path } from './document/tree.ts'

/** Decides which configuration values are secret, and masks values that contain a secret. */

/** Decides by the names in the path. Every header and environment value of a server is secret. */
export function isSecretPath(path: Path): boolean {
  const [section, , key] = path
  if (section === 'auth' && (path[1] === 'jwt' || path[1] === 'roles' || path[3] === 'name' || path[3] === 'roles'))
    return false
  if (section === 'auth' && path[1] === 'authorizationServer')
    return path[3] === 'clients' && path[5] !== 'id' && path[5] !== 'jwksUrl'
  if (section === 'auth' && path[1] === 'login')
    return key === 'clientSecret' || (typeof path[3] === 'string' && isSecretName(path[3]))
  // The path of a chat service's webhook is its credential.
  if (section === 'alerts') return path[1] === 'webhook' && (key === 'url' || key === 'headers' || key === 'routingKey')
  if ((section === 'tracing' || section === 'llm') && key === 'headers') return true
  if (section === 'mcpServers' && path.length > 3 && (key === 'env' || key === 'headers')) return true
  if (section === 'mcpServers' && key === 'oauth' && (path[3] === 'tokenUrl' || path[3] === 'authorizationUrl'))
    return false
  if (section === 'mcpServers' && key === 'oauth' && path[3] === 'authorizationParameters')
    return typeof path[4] === 'string' && isSecretName(path[4])
  return path.some((step, index) => typeof step === 'string' && !isServerName(path, index) && isSecretName(step))
}

/** Masks a value for display. `variables` lists the variables that each key refers to, by key text. */
export function masked(value: unknown, path: Path, variables: ReadonlyMap<string, readonly string[]>): unknown {
  const names = variables.get(keyText(path)) ?? []
  if (value !== null && names.some(mayBeSecretVariable)) return redacted
  if (Array.isArray(value)) {
    const items: unknown[] = path.at(-1) === 'args' ? redactArguments(value) : value
    return items.map((item, index) => masked(item, [...path, index], variables))
  }
  if (isObject(value))
    return Object.fromEntries(
      Object.entries(value).map(([name, child]) => [name, masked(child, [...path, name], variables)]),
    )
  if (typeof value !== 'string') return value
  return isSecretPath(path) ? redacted : redactSetting(value)
}

/** A server's name does not mark its values as secret: a server may be called `secrets`. */
function isServerName(path: Path, index: number): boolean {
  return path[0] === 'mcpServers' && index === 1
}
