import ipaddr from 'ipaddr.js'
import type { ConfiguredServer } from '../../../../model/configured-server.ts'
import { redacted } from '../../../../model/secrets.ts'

/** The `registry.*` guards. The node that accepts a definition checks them, and so does every node that runs it. */
export type Guards = {
  readonly allowCommands: boolean
  readonly allowEnv: readonly string[]
  readonly allowHosts: readonly string[]
}

/** What a definition asks of a node. */
export type Requirements = {
  readonly command: boolean
  readonly variables: readonly string[]
  readonly hosts: readonly Host[]
}

type Host = {
  readonly field: string
  readonly name: string
  readonly port: string
  /** The name comes from a variable, so messages must not quote it. */
  readonly isSecret?: boolean
}

export function requirementsOf({ link, endpoints }: ConfiguredServer, variables: readonly string[]): Requirements {
  const hosts = endpoints.map(({ url }, index) => hostOf(`endpoints[${index}].url`, url))
  if (link.kind === 'http' && hosts.length === 0) hosts.push(hostOf('url', link.url))
  for (const key of ['issuer', 'tokenUrl', 'authorizationUrl'] as const) {
    const url = link.kind === 'http' && link.oauth?.[key]
    if (url) hosts.push(hostOf(`oauth.${key}`, url))
  }
  return { command: link.kind === 'stdio', variables, hosts }
}

/** Why the guards refuse the definition, or null. */
export function guardViolation({ command, variables, hosts }: Requirements, guards: Guards): string | null {
  if (command && !guards.allowCommands) return 'command: needs registry.allowCommands: true'
  const variable = variables.find((name) => !guards.allowEnv.includes(name))
  if (variable !== undefined) return `variable ${variable} is not in registry.allowEnv`
  for (const host of hosts) {
    if (isLinkLocal(host.name)) return `${host.field}: link-local address ${host.name} is never allowed`
    if (guards.allowHosts.length > 0 && !guards.allowHosts.some((pattern) => matchesHost(pattern, host)))
      return `${host.field}: host ${host.isSecret === true ? redacted : host.name} is not in registry.allowHosts`
  }
  return null
}

/** Also covers IPv4 addresses embedded in IPv6, and the IPv6 address of the EC2 metadata service. */
export function isLinkLocal(host: string): boolean {
  const text = host.replaceAll(/^\[|\]$|%.*$/g, '')
  if (!ipaddr.isValid(text)) return false
  const address = ipaddr.process(text)
  if (address.range() === 'rfc6052') return isLinkLocal(address.toByteArray().slice(12).join('.'))
  return address.range() === 'linkLocal' || address.toString() === 'fd00:ec2::254'
}

/** A pattern is `host`, `host:port` or `*.domain`. */
function matchesHost(written: string, { name, port }: Host): boolean {
  const pattern = written.toLowerCase()
  const forms = [name, `${name}:${port}`]
  if (pattern.startsWith('*.')) return forms.some((form) => form.endsWith(pattern.slice(1)))
  return forms.includes(pattern) || name === `[${pattern}]`
}

export function hostOf(field: string, url: string): Host {
  const { hostname, port, protocol } = new URL(url)
  return { field, name: hostname.replace(/\.$/, ''), port: port || (protocol === 'https:' ? '443' : '80') }
}
