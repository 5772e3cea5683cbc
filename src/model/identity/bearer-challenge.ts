/** The parameters of a server's `WWW-Authenticate` header (RFC 6750 and RFC 9728). */
export type BearerChallenge = Readonly<
  Record<'error' | 'description' | 'scope' | 'resourceMetadata', string | undefined>
>

export function parseChallenge(header: string): BearerChallenge {
  const parameters = new Map<string, string>()
  const pattern = /(?<![\w-])([\w-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,]+))/g
  for (const [, name = '', quoted, bare = ''] of header.slice(0, headerLengthMax).matchAll(pattern))
    if (!parameters.has(name.toLowerCase()))
      parameters.set(name.toLowerCase(), quoted?.replaceAll(/\\(.)/g, '$1') ?? bare)
  return {
    error: parameters.get('error'),
    description: parameters.get('error_description'),
    scope: parameters.get('scope'),
    resourceMetadata: parameters.get('resource_metadata'),
  }
}

/** The union of space-separated scope lists, in order. */
export function joinScopes(...lists: readonly (string | undefined)[]): string {
  return [...new Set(lists.flatMap((list) => list?.split(' ') ?? []))].filter(Boolean).join(' ')
}

const headerLengthMax = 8192
