/** Translates the files of Continue, which lists its servers and writes variables as `${{ secrets.NAME }}`. */
import type { MapEditor } from './editor.ts'

/** Returns whether the file has Continue's shape. */
export function collectContinueServers(root: MapEditor): boolean {
  if (root.get('mcpServers')?.kind !== 'list') return false
  const servers = root.keyByName('mcpServers', (item) =>
    item.has('uses') ? 'only Continue can fetch this block; give a name, and a command or url' : null,
  )
  for (const name of servers.names()) {
    const server = servers.child(name)
    if (server === undefined) continue
    server.mapStrings((text) =>
      text.replaceAll(/\$\{\{\s*(secrets|inputs)\.([\w-]+)\s*\}\}/g, (_, kind: string, variable: string) =>
        kind === 'secrets' ? `\${${variable}}` : `\${input:${variable}}`,
      ),
    )
    server.rename('connectionTimeout', 'startTimeoutMs')
    const request = server.child('requestOptions')
    request?.move('headers', server)
    request?.ignore(request.names(), "not used by Quorate; the node's proxy and CA settings apply")
    if (request !== undefined) server.remove('requestOptions')
    const apiKey = server.value('apiKey')
    if (typeof apiKey === 'string') {
      server.section('headers')?.setDefault('Authorization', `Bearer ${apiKey}`)
      server.remove('apiKey')
    }
    server.ignore(['faviconUrl', 'serverName', 'sourceFile', 'sourceSlug'], 'not used by Quorate')
  }
  return true
}
