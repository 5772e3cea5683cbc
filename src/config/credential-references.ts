/** Where a configuration may refer to stored credentials. */
import { credentialNamePattern, credentialNameRule } from '../model/credential-references.ts'
import type { Path } from './document/tree.ts'

export function mayReferToCredentials([section, , key, step, member]: Path): boolean {
  if (section !== 'mcpServers') return false
  if (key === 'oauth') return step === 'clientSecret'
  if (key === 'endpoints') return member === 'url'
  return key === 'args' || key === 'env' || key === 'headers' || key === 'url'
}

/** Why `${kind:name}` cannot stand at that path after the text `before`, or null. */
export function referenceProblem(kind: string, name: string, path: Path, before: string): string | null {
  if (!credentialNamePattern.test(name)) return `the name of a credential has ${credentialNameRule}, and no default`
  if (!mayReferToCredentials(path))
    return `\${${kind}:NAME} works only in the args, env, headers, URLs and oauth.clientSecret of a server`
  const [, , key] = path
  if (kind === 'personal') return 'personal credentials are not supported'
  // The host decides who receives every other credential, and the registry guards must see it.
  if ((key === 'url' || key === 'endpoints') && !/^(?:\w+:\/\/[^/?#]+|\$\{[^}]*\}[^/?#]*)[/?]/.test(before))
    return `a credential can stand only in the path or query of a URL, as in https://example.org/\${${kind}:${name}}/mcp`
  return null
}
