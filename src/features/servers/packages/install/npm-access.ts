/**
 * The settings and registry credentials of an npm install. The credentials are written to a file that exists only while
 * npm downloads, with all scripts off.
 *
 * An install gets those of its entry. Outside a sandbox it also gets the node's own, as npx would. A sandbox never sees
 * those.
 */
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { isProxyKey, isRegistryKey, type NpmSite } from '../../../../process/site/npm.ts'
import { asVariables, expanded, npmVariables, only, type NpmSettings } from '../../../../process/site/npmrc.ts'
import { hasUrlToken, withoutUrlCredentials } from '../../../../model/secrets.ts'
import { withheldSecret } from '../../../../process/site/settings.ts'
import type { InstallSubject } from './workspace.ts'

export type NpmAccess = {
  /** The node's settings that npm would not find by itself. A registry's URL may contain a password. */
  readonly settings: NpmSettings
  /** The proxy settings that npm would not find. They keep any password, because install scripts need it. */
  readonly proxies: NpmSettings
  /** Environment variables that tell npm where the node's configuration files are. */
  readonly variables: Readonly<Record<string, string>>
  readonly credentials: NpmSettings
  readonly warnings: readonly string[]
  readonly scriptShell: string
}

const isCredentialKey = (key: string): boolean =>
  /^(?:\/\/.+:)?(?:_auth|_authToken|_password|username|certfile|keyfile)$/i.test(key)

/** The settings of an upload's `.npmrc` that apply. Others could choose the programs that run beside the credentials. */
const isProjectKey = (key: string): boolean =>
  isRegistryKey(key) ||
  /^(?:(?:legacy|strict)-peer-deps|install-(?:links|strategy)|engine-strict|ignore-scripts|force|omit|allow-\w+)$/.test(
    key,
  )

/** `own` is the `.npmrc` of an upload. Its credentials may refer to the entry's variables, but never to the node's. */
export function npmAccessOf(
  { server, link, command }: InstallSubject,
  site: NpmSite,
  own: NpmSettings = {},
): NpmAccess {
  const shared = only(link.env, (_, value) => !value.includes('${personal:'))
  const fromEntry = npmVariables(shared)
  const flagged: NpmSettings = Object.fromEntries(command.options.map((option) => option.slice(2).split(/=(.*)/s)))
  // The node's file may say which variable holds a registry's token, and the entry may set that.
  const fromNode = expanded(site.written, { ...process.env, ...shared })
  const ofEntry = only(site.written, (_, value) => /^\$\{\w+\??\}$/.test(value))
  const inherited = only(server.sandbox ? expanded(ofEntry, shared) : fromNode, isCredentialKey)
  const settings = {
    ...site.settings,
    ...only(fromNode, (key) => isRegistryKey(key) && site.origins.get(key) !== 'file'),
  }
  const effective = { ...settings, ...fromEntry, ...flagged }
  const registry = registryOf(command.specs[0] ?? '', effective)
  const ownCredentials = only(own, (key) => isCredentialKey(key) && /^\/\/.*(?<!file)$/.test(key))
  const ownSettings = only(own, (key, value) => isProjectKey(key) && !value.includes('${'))
  // If the upload names a registry, the token may be meant for that one. So it goes only where the upload refers to it.
  const namesRegistry =
    Object.keys(own).some(isRegistryKey) || Object.values(ownCredentials).some((value) => value.includes('${NPM_TOKEN'))
  const token = namesRegistry ? undefined : shared['NPM_TOKEN']
  // A sandbox passes them on by itself. Otherwise, npm does not see the node's variables or its directory.
  const isMissing = (key: string): boolean => !server.sandbox && site.origins.get(key) !== 'file' && !(key in fromEntry)
  const isWritten = (key: string): boolean =>
    isRegistryKey(key) ? !server.sandbox : isMissing(key) && !isProxyKey(key)
  const credentials = {
    ...(token && registry !== null && { [`${registry}:_authToken`]: token }),
    ...inherited,
    ...expanded(
      only(ownCredentials, (key) => !key.includes('${')),
      shared,
    ),
  }
  // The key of a credential is a registry's URL.
  const isKeyShown = (key: string): boolean => !server.sandbox || !hasUrlToken(key, site.urlTokens)
  return {
    settings: { ...only(settings, isWritten), ...ownSettings },
    proxies: only(settings, (key) => isMissing(key) && isProxyKey(key)),
    variables: asVariables(only(site.places, (key) => isMissing(key) && /^(?:prefix|\w+config)$/.test(key))),
    credentials: {
      ...only(credentials, isKeyShown),
      ...only(fromEntry, isCredentialKey),
    },
    warnings: Object.keys(only(site.secrets, isMissing)).map((key) => withheldSecret('npm', key)),
    scriptShell: effective['script-shell'] ?? 'sh',
  }
}

/** The registry that serves the package, as npm names it in the key of a credential. */
function registryOf(spec: string, settings: NpmSettings): string | null {
  const url = settings[`${spec.split('/')[0]}:registry`] ?? settings['registry'] ?? 'https://registry.npmjs.org/'
  if (!URL.canParse(url)) return null
  const { host, pathname } = new URL(url)
  return `//${host}${pathname.replace(/\/?$/, '/')}`
}

/**
 * npm's cache records the URL of each request, and the headers on which the answer varies. A record is its hash, a tab
 * and JSON.
 */
export function removeCredentialsFromCache(cache: string): void {
  const index = path.join(cache, '_cacache/index-v5')
  for (const entry of existsSync(index) ? readdirSync(index, { recursive: true, withFileTypes: true }) : []) {
    if (!entry.isFile()) continue
    const file = path.join(entry.parentPath, entry.name)
    const text = readFileSync(file, 'utf8')
    const clean = withoutUrlCredentials(text).replaceAll(/"authorization":"(?:[^"\\]|\\.)*"/gi, '"authorization":""')
    const signed = (_line: string, record: string): string =>
      `${createHash('sha1').update(record).digest('hex')}\t${record}`
    if (clean !== text) writeFileSync(file, clean.replaceAll(/^\w+\t(.*)$/gm, signed))
  }
}
