/**
 * The registry credentials of an npm install: those of the entry, and those of the node's own npm settings.
 *
 * They are written to a file that exists only while npm downloads, with all scripts off. A registered entry in a sandbox may not see
 * the node's secrets, so it gets the node's credentials only if nothing in it could make npm run code or send them elsewhere.
 */
import { existsSync, readFileSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import { findOnPath } from '../../../../mcp/upstream/sandbox/support.ts'
import type { Workspace } from './workspace.ts'

type Settings = Record<string, string>

export type NpmAccess = {
  /** The text of an `.npmrc`. */
  readonly npmrc: string
  readonly env: Settings
  readonly tokens: readonly string[]
}

const credentialKey = /^(?:\/\/.+:)?(?:_auth|_authToken|_password|username)$/i
const registryKey = /^(?:@.+:)?registry$/

export function npmAccessOf({ subject: { server, link, command }, settings }: Workspace): NpmAccess {
  const fromEntry = settingsIn(link.env)
  const flagged = Object.fromEntries(command.options.map((option) => option.slice(2).split(/=(.*)/s)))
  const named = Object.values(only({ ...fromEntry, ...flagged }, registryKey))
  const own = { ...tokenLines(named, link.env['NPM_TOKEN']), ...only(fromEntry, credentialKey) }
  const isRestricted = Boolean(server.sandbox) && link.sandboxBounds?.allowsAnyProgram === false
  const isPlain =
    link.command === 'npx' &&
    command.specs.every((spec) => /^(?:@[\w.-]+\/)?[\w.-]+(?:@[^/:]+)?$/.test(spec) && !/\.t(?:gz|ar)/.test(spec)) &&
    Object.keys(flagged).every((key) => registryKey.test(key)) &&
    Object.keys(settings).every((name) => registryKey.test(keyOf(name) ?? '') || /_(?:DOWNLOAD|HOST|MIRROR|URL)$/.test(name))
  const fromNode = nodeSettings(link.env)
  const lent = !isRestricted || isPlain ? only(fromNode, credentialKey) : {}
  const credentials = { ...lent, ...own }
  // A sandbox finds the node's registries by itself. Otherwise, npm does not see the node's variables or its directory.
  const registries = server.sandbox ? {} : only(fromNode, registryKey)
  return {
    npmrc: Object.entries({ ...registries, ...credentials })
      .map(([key, value]) => `${key.replaceAll(/\s/g, '')}=${JSON.stringify(value)}\n`)
      .join(''),
    // A dependency from a git repository is built while it is fetched.
    env: isRestricted && Object.keys(lent).length > 0 ? { npm_config_git: 'false' } : {},
    tokens: Object.entries(credentials).flatMap(([key, value]) => (key.endsWith('username') ? [] : [value])),
  }
}

/** `NPM_TOKEN` is for the registries that the entry names. Elsewhere it counts only where the node's settings refer to it. */
function tokenLines(registries: readonly string[], token: string | undefined): Settings {
  if (token === undefined || token.includes('${')) return {}
  const urls = registries.filter((url) => URL.canParse(url)).map((url) => new URL(url))
  return Object.fromEntries(urls.map(({ host, pathname }) => [`//${host}${pathname.replace(/\/?$/, '/')}:_authToken`, token]))
}

function nodeSettings(entryEnv: Readonly<Settings>): Settings {
  const variables = settingsIn(process.env)
  const npm = findOnPath('npm', process.env['PATH'] ?? '', '/') ?? process.execPath
  const files = [
    variables['globalconfig'] ?? path.resolve(npm, '../../etc/npmrc'),
    variables['userconfig'] ?? path.join(homedir(), '.npmrc'),
    path.resolve('.npmrc'),
  ]
  const expand = (value: string): string =>
    value.replaceAll(/\$\{(\w+)\??\}/g, (_, name: string) => entryEnv[name] ?? process.env[name] ?? '')
  const lines = files
    .filter((file) => existsSync(file))
    .flatMap((file) => [...readFileSync(file, 'utf8').matchAll(/^[ \t]*([^\s=;#]+)[ \t]*=[ \t]*["']?([^\s"']*)/gm)])
    .map(([, key = '', value = '']) => [key, expand(value)] as const)
  return { ...Object.fromEntries(lines.filter(([, value]) => value !== '')), ...variables }
}

/** npm keeps the case of a key that names a registry's URL. */
function keyOf(variable: string): string | undefined {
  const key = /^npm_config_(.+)$/i.exec(variable)?.[1]
  return key?.startsWith('//') ? key : key?.toLowerCase()
}

function settingsIn(env: Readonly<Record<string, string | undefined>>): Settings {
  return Object.fromEntries(
    Object.entries(env).flatMap(([name, value]) => {
      const key = keyOf(name)
      return key === undefined || !value || value.includes('${personal:') ? [] : [[key, value]]
    }),
  )
}

function only(settings: Readonly<Settings>, keys: RegExp): Settings {
  return Object.fromEntries(Object.entries(settings).filter(([key]) => keys.test(key)))
}
