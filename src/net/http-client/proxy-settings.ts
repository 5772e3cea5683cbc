/** Reads the proxy settings of an environment. */
export type Environment = Readonly<Record<string, string | undefined>>

/** The lower-case spelling wins, as in curl. Returns '' if neither is set. */
export function proxyVariable(env: Environment, name: string): string {
  return (env[name] || env[name.toUpperCase()] || '').trim()
}

/** The hosts that bypass the proxy. Loopback always does. */
export function noProxyOf(env: Environment): readonly string[] {
  const hosts = proxyVariable(env, 'no_proxy')
    .split(/[,\s]+/)
    .filter(Boolean)
  return hosts.includes('*') ? ['*'] : [...new Set([...hosts, 'localhost', '127.0.0.1', '::1'])]
}
