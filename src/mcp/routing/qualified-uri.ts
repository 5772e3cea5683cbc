/** Resource URIs that name their server, for endpoints on which two servers have the same URI. */
import { isServerName, type ServerName } from '../../model/ids.ts'

export function qualifiedUri(server: ServerName, uri: string): string {
  if (uri.startsWith('skill://')) return `skill://quorate/${server}/${uri.slice('skill://'.length)}`
  // The round trip replaces lone surrogates, which cannot be encoded.
  return prefixOf(server, uri) + encodeURIComponent(Buffer.from(uri).toString())
}

/** A template is not encoded, so that a client's expansion of it ends with exactly the server's URI. */
export function qualifiedTemplate(server: ServerName, template: string): string {
  return template.startsWith('skill://') ? qualifiedUri(server, template) : prefixOf(server, template) + template
}

export function splitQualifiedUri(uri: string): { readonly server: ServerName; readonly own: string } | undefined {
  const [, owner, path] = /^skill:\/\/quorate\/([^/]+)\/(.*)$/.exec(uri) ?? []
  if (owner !== undefined && isServerName(owner)) return { server: owner, own: `skill://${path}` }
  const [, server, rest] = /^(?:link|ui):\/\/quorate\/([^/]+)\/(.*)$/s.exec(uri) ?? []
  if (server === undefined || rest === undefined || !isServerName(server)) return undefined
  // Only an expanded template begins with a scheme.
  if (/^[a-z][a-z\d+.-]*:/i.test(rest)) return { server, own: rest }
  try {
    return rest.includes('/') ? undefined : { server, own: decodeURIComponent(rest) }
  } catch {
    return undefined
  }
}

function prefixOf(server: ServerName, uri: string): string {
  return `${uri.startsWith('ui://') ? 'ui' : 'link'}://quorate/${server}/`
}
