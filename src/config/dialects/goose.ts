/** Translates the `extensions` of goose's configuration file and recipes. */
import { isObject } from '../../std/is-object.ts'
import type { MapEditor } from './editor.ts'

const internalTypes = new Set<unknown>(['builtin', 'platform', 'frontend', 'inline_python'])

/** Returns whether the file has goose's shape. Gemini CLI's key of the same name holds lists of names. */
export function collectGooseServers(root: MapEditor): boolean {
  const given = root.value('extensions')
  const entries: unknown[] = typeof given === 'object' ? Object.values(given ?? {}) : []
  if (
    !entries.some((entry) => isObject(entry) && ('cmd' in entry || 'uri' in entry || internalTypes.has(entry['type'])))
  )
    return false
  const extensions = root.child('extensions') ?? root.keyByName('extensions')
  extensions.ignore(
    extensions.names().filter((name) => internalTypes.has(extensions.child(name)?.value('type'))),
    'only goose can run its built-in extensions',
  )
  for (const name of extensions.names()) {
    const server = extensions.child(name)
    if (server !== undefined) translate(server)
    extensions.move(name, root.section('mcpServers'))
  }
  root.remove('extensions')
  return true
}

function translate(server: MapEditor): void {
  for (const key of server.names()) if (server.value(key) === null) server.remove(key)
  server.rename('cmd', 'command')
  server.rename('uri', 'url')
  server.rename('timeout', 'tool_timeout_sec')
  // In goose, an empty list allows every tool.
  if (server.strings('available_tools')?.length === 0) server.remove('available_tools')
  else server.rename('available_tools', 'includeTools')
  for (const key of ['bundled', 'display_name']) server.remove(key)

  // goose takes these from its keyring, for which the node's environment stands in.
  const secrets = server.strings('env_keys') ?? []
  server.remove('env_keys')
  if (server.has('url')) return substituteHeaders(server, secrets)
  server.rename('envs', 'env')
  for (const name of secrets) server.section('env')?.setDefault(name, `\${${name}}`)
}

/** For a server at a URL, the variables exist only to be used in its headers. */
function substituteHeaders(server: MapEditor, secrets: readonly string[]): void {
  const envs = server.child('envs')
  server.child('headers')?.mapStrings((text) =>
    text.replaceAll(/\$(?:\{\s*(\w+)\s*\}|(\w+))/g, (reference, braced?: string, bare?: string) => {
      const name = braced ?? bare ?? ''
      const node = envs?.get(name)
      if (node?.kind === 'scalar') return typeof node.value === 'string' ? node.value : (node.text ?? '')
      return secrets.includes(name) ? `\${${name}}` : reference
    }),
  )
  server.remove('envs')
}
