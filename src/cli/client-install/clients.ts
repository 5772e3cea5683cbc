/** Where each MCP client keeps its servers, and how it spells an entry. */
import { existsSync, readdirSync } from 'node:fs'
import path from 'node:path'

export const clientNames = ['claude-code', 'claude-desktop', 'cursor', 'vscode', 'codex'] as const
export type ClientName = (typeof clientNames)[number]

export type Machine = {
  readonly platform: NodeJS.Platform
  readonly home: string
  readonly env: Readonly<Record<string, string | undefined>>
}

/** The key itself, or the variable from which the client reads it. */
export type Key = { readonly value: string } | { readonly variable: string } | null

export type Connection =
  | { readonly kind: 'http'; readonly url: string }
  | { readonly kind: 'stdio'; readonly command: string; readonly args: readonly string[]; readonly env: Entry }

export type Entry = Readonly<Record<string, unknown>>

export type Client = {
  readonly title: string
  readonly format: 'json' | 'toml'
  /** The member that maps server names to entries. */
  readonly section: string
  readonly userFile: (machine: Machine) => string
  /** Relative to a project's root. Null if the client has no such file. */
  readonly projectFile: string | null
  /** Whether its file can name a URL, and a variable for the key. */
  readonly isStdioOnly: boolean
  readonly entry: (connection: Connection, key: Key) => Entry
}

const json = { format: 'json', section: 'mcpServers', isStdioOnly: false } as const

export const clients: Readonly<Record<ClientName, Client>> = {
  'claude-code': {
    ...json,
    title: 'Claude Code',
    userFile: ({ env, home }) => path.join(env['CLAUDE_CONFIG_DIR'] || home, '.claude.json'),
    projectFile: '.mcp.json',
    entry: (connection, key) => ({ type: connection.kind, ...jsonEntry(connection, key, '') }),
  },
  'claude-desktop': {
    ...json,
    title: 'Claude Desktop',
    userFile: (machine) =>
      path.join(packagedAppData(machine) ?? appData(machine), 'Claude', 'claude_desktop_config.json'),
    projectFile: null,
    isStdioOnly: true,
    entry: (connection, key) => jsonEntry(connection, key, ''),
  },
  cursor: {
    ...json,
    title: 'Cursor',
    userFile: ({ home }) => path.join(home, '.cursor', 'mcp.json'),
    projectFile: '.cursor/mcp.json',
    entry: (connection, key) => jsonEntry(connection, key, 'env:'),
  },
  vscode: {
    ...json,
    title: 'VS Code',
    section: 'servers',
    userFile: (machine) => path.join(appData(machine), 'Code', 'User', 'mcp.json'),
    projectFile: '.vscode/mcp.json',
    entry: (connection, key) => ({ type: connection.kind, ...jsonEntry(connection, key, 'env:') }),
  },
  codex: {
    title: 'Codex',
    format: 'toml',
    section: 'mcp_servers',
    userFile: ({ env, home }) => path.join(env['CODEX_HOME'] || path.join(home, '.codex'), 'config.toml'),
    projectFile: '.codex/config.toml',
    isStdioOnly: false,
    entry: codexEntry,
  },
}

function jsonEntry(connection: Connection, key: Key, variablePrefix: string): Entry {
  const text = key && ('value' in key ? key.value : `\${${variablePrefix}${key.variable}}`)
  return plainEntry(connection, text, 'headers')
}

/** Codex expands nothing, and has keys of its own for variables. */
function codexEntry(connection: Connection, key: Key): Entry {
  if (key === null || 'value' in key) return plainEntry(connection, key?.value ?? null, 'http_headers')
  const reference = connection.kind === 'http' ? { bearer_token_env_var: key.variable } : { env_vars: [key.variable] }
  return { ...plainEntry(connection, null, ''), ...reference }
}

function plainEntry(connection: Connection, key: string | null, headersName: string): Entry {
  if (connection.kind === 'http')
    return { url: connection.url, ...(key !== null && { [headersName]: { Authorization: `Bearer ${key}` } }) }
  const env = { ...connection.env, ...(key !== null && { QUORATE_API_KEY: key }) }
  return { command: connection.command, args: connection.args, ...(Object.keys(env).length > 0 && { env }) }
}

/** Where Electron applications keep their settings. */
function appData({ platform, home, env }: Machine): string {
  if (platform === 'darwin') return path.join(home, 'Library', 'Application Support')
  if (platform === 'win32') return env['APPDATA'] || path.join(home, 'AppData', 'Roaming')
  return env['XDG_CONFIG_HOME'] || path.join(home, '.config')
}

/** Claude Desktop's MSIX package reads a private copy of the roaming folder. */
function packagedAppData({ platform, home, env }: Machine): string | undefined {
  const packages = path.join(env['LOCALAPPDATA'] || path.join(home, 'AppData', 'Local'), 'Packages')
  if (platform !== 'win32' || !existsSync(packages)) return undefined
  return readdirSync(packages)
    .filter((name) => name.startsWith('Claude_'))
    .map((name) => path.join(packages, name, 'LocalCache', 'Roaming'))
    .find((folder) => existsSync(path.join(folder, 'Claude')))
}
