/**
 * The registry credentials of an npm install. They are written to a file that exists only while npm downloads, with all scripts off.
 *
 * An install gets those of its entry. Outside a sandbox it also gets the node's own, as npx would. A sandbox never sees those.
 */
import { existsSync, readFileSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import { findOnPath } from '../../../../process/sandbox/support.ts'
import type { InstallSubject } from './workspace.ts'

type Settings = Record<string, string>
type Variables = Readonly<Record<string, string | undefined>>

const credentialKey = /^(?:\/\/.+:)?(?:_auth|_authToken|_password|username)$/i
const registryKey = /^(?:@.+:)?registry$/

/** `npmrc` is the text of that file. */
export function npmAccessOf({ server, link, command }: InstallSubject): { npmrc: string; tokens: string[] } {
  const shared = Object.fromEntries(Object.entries(link.env).filter(([, value]) => !value.includes('${personal:')))
  const fromEntry = settingsIn(shared)
  const flagged: Settings = Object.fromEntries(command.options.map((option) => option.slice(2).split(/=(.*)/s)))
  const written = nodeSettings()
  const fromNode = expanded(written, { ...process.env, ...shared })
  // The node's file may say which variable holds a registry's token, and the entry may set that.
  const ofEntry = Object.entries(written).filter(([, value]) => /^\$\{\w+\??\}$/.test(value))
  const inherited = only(server.sandbox ? expanded(Object.fromEntries(ofEntry), shared) : fromNode, credentialKey)
  const registry = registryOf(command.specs[0] ?? '', { ...fromNode, ...fromEntry, ...flagged })
  const token = shared['NPM_TOKEN']
  const credentials: Settings = {
    ...(token && registry !== null && { [`${registry}:_authToken`]: token }),
    ...inherited,
    ...only(fromEntry, credentialKey),
  }
  // A sandbox finds the node's registries by itself. Otherwise, npm does not see the node's variables or its directory.
  const registries = server.sandbox ? {} : only(fromNode, registryKey)
  return {
    npmrc: Object.entries({ ...registries, ...credentials })
      .map(([key, value]) => `${key.replaceAll(/\s/g, '')}=${JSON.stringify(value)}\n`)
      .join(''),
    tokens: Object.entries(credentials).flatMap(([key, value]) => (key.endsWith('username') ? [] : [value])),
  }
}

/** The registry that serves the package, as npm names it in the key of a credential. */
function registryOf(spec: string, settings: Readonly<Settings>): string | null {
  const url = settings[`${spec.split('/')[0]}:registry`] ?? settings['registry'] ?? 'https://registry.npmjs.org/'
  if (!URL.canParse(url)) return null
  const { host, pathname } = new URL(url)
  return `//${host}${pathname.replace(/\/?$/, '/')}`
}

function nodeSettings(): Settings {
  const variables = settingsIn(process.env)
  const npm = findOnPath('npm', process.env['PATH'] ?? '', '/') ?? process.execPath
  const files = [
    variables['globalconfig'] ?? path.resolve(npm, '../../etc/npmrc'),
    variables['userconfig'] ?? path.join(homedir(), '.npmrc'),
    path.resolve('.npmrc'),
  ]
  const lines = files
    .filter((file) => existsSync(file))
    .flatMap((file) => [...readFileSync(file, 'utf8').matchAll(/^[ \t]*([^\s=;#]+)[ \t]*=[ \t]*["']?([^\s"']*)/gm)])
  return { ...Object.fromEntries(lines.map(([, key = '', value = '']) => [key, value])), ...variables }
}

/** Leaves out what is empty then. */
function expanded(settings: Readonly<Settings>, env: Variables): Settings {
  const expand = (value: string): string => value.replaceAll(/\$\{(\w+)\??\}/g, (_, name: string) => env[name] ?? '')
  const entries = Object.entries(settings).map(([key, value]) => [key, expand(value)] as const)
  return Object.fromEntries(entries.filter(([, value]) => value !== ''))
}

/** npm keeps the case of a key that names a registry's URL. */
function settingsIn(env: Variables): Settings {
  return Object.fromEntries(
    Object.entries(env).flatMap(([name, value]) => {
      const key = /^npm_config_(.+)$/i.exec(name)?.[1]
      return key === undefined || !value
        ? []
        : [[key.startsWith('//') ? key : key.toLowerCase().replace('_authtoken', '_authToken'), value]]
    }),
  )
}

function only(settings: Readonly<Settings>, keys: RegExp): Settings {
  return Object.fromEntries(Object.entries(settings).filter(([key]) => keys.test(key)))
}
