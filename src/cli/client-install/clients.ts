/** Where each MCP client keeps its servers, how it spells an entry, and what its user must do afterwards. */
import { existsSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { isObject } from '../../std/is-object.ts'
import { appData, programFiles, xdgConfig, type Machine } from '../../std/os/platform.ts'

export const clientNames = [
  'claude-code',
  'claude-desktop',
  'cursor',
  'vscode',
  'codex',
  'gemini',
  'opencode',
  'windsurf',
  'zed',
  'copilot',
  'antigravity',
  'devin',
] as const
export type ClientName = (typeof clientNames)[number]

/** The key itself, or the variable from which the client reads it. */
export type Key = { readonly value: string } | { readonly variable: string } | null

export type Connection =
  | { readonly kind: 'http'; readonly url: string }
  | { readonly kind: 'stdio'; readonly command: string; readonly args: readonly string[]; readonly env: Entry }

export type Entry = Readonly<Record<string, unknown>>

export type Client = {
  readonly title: string
  readonly format: 'json' | 'toml'
  /** The path of the map from server names to entries. */
  readonly section: (document: Entry) => readonly string[]
  readonly userFile: (machine: Machine) => string
  /** Null if the client has no file for a project. */
  readonly projectFile: ((root: string) => string) | null
  /** Whether its file can name a URL. */
  readonly isStdioOnly: boolean
  /** Whether its file can name a variable that holds the key. */
  readonly readsVariables: boolean
  readonly entry: (connection: Connection, key: Key) => Entry
  /** How its user starts the OAuth sign-in. */
  readonly signIn: (name: string) => string
  /** What it needs before it loads a project's file. */
  readonly projectStep?: string
  /** A known fault in how it reads the key from a variable. */
  readonly variableProblem?: string
  /** The variable that makes it trust a private CA. Without one, it uses the system's certificates. */
  readonly caVariable?: string
  /** Its program, if it has one on the PATH. */
  readonly command?: string
  /** The client whose file newer versions of this one read instead. */
  readonly successor?: ClientName
}

const json = {
  format: 'json',
  section: () => ['mcpServers'],
  isStdioOnly: false,
  readsVariables: true,
  signIn: (name) => `sign in to "${name}" in its list of MCP servers`,
} satisfies Partial<Client>

const inProject = (file: string) => (root: string) => path.resolve(root, file)
const plainVariable = (name: string): string => `\${${name}}`
const envVariable = (name: string): string => `\${env:${name}}`

export const clients: Readonly<Record<ClientName, Client>> = {
  'claude-code': {
    ...json,
    title: 'Claude Code',
    command: 'claude',
    caVariable: 'NODE_EXTRA_CA_CERTS',
    userFile: ({ env, home }) => path.join(env['CLAUDE_CONFIG_DIR'] || home, '.claude.json'),
    projectFile: inProject('.mcp.json'),
    entry: (connection, key) => ({ type: connection.kind, ...plainEntry(connection, keyText(key, plainVariable)) }),
    signIn: (name) => `type /mcp and choose "${name}"`,
    projectStep: 'approve the server when it asks',
  },
  'claude-desktop': {
    ...json,
    title: 'Claude Desktop',
    userFile: (machine) =>
      path.join(packagedAppData(machine) ?? appData(machine), 'Claude', 'claude_desktop_config.json'),
    projectFile: null,
    isStdioOnly: true,
    readsVariables: false,
    entry: (connection, key) => plainEntry(connection, keyText(key, plainVariable)),
  },
  cursor: {
    ...json,
    title: 'Cursor',
    command: 'cursor',
    userFile: ({ home }) => path.join(home, '.cursor', 'mcp.json'),
    projectFile: inProject('.cursor/mcp.json'),
    entry: (connection, key) => plainEntry(connection, keyText(key, envVariable)),
  },
  vscode: {
    ...json,
    title: 'VS Code',
    command: 'code',
    successor: 'copilot',
    section: () => ['servers'],
    userFile: (machine) => path.join(appData(machine), 'Code', 'User', 'mcp.json'),
    projectFile: inProject('.vscode/mcp.json'),
    entry: (connection, key) => ({ type: connection.kind, ...plainEntry(connection, keyText(key, envVariable)) }),
    signIn: (name) => `start "${name}" with the command "MCP: List Servers"`,
    variableProblem: 'some versions do not expand variables in headers',
  },
  codex: {
    ...json,
    title: 'Codex',
    command: 'codex',
    caVariable: 'SSL_CERT_FILE',
    format: 'toml',
    section: () => ['mcp_servers'],
    userFile: ({ env, home }) => path.join(env['CODEX_HOME'] || path.join(home, '.codex'), 'config.toml'),
    projectFile: inProject('.codex/config.toml'),
    entry: codexEntry,
    signIn: (name) => `run "codex mcp login ${name}"`,
    projectStep: 'start it in this directory and trust the project; until then it ignores the file',
  },
  gemini: {
    ...json,
    title: 'Gemini CLI',
    command: 'gemini',
    successor: 'antigravity',
    caVariable: 'NODE_EXTRA_CA_CERTS',
    userFile: ({ env, home }) => path.join(env['GEMINI_CLI_HOME'] || home, '.gemini', 'settings.json'),
    projectFile: inProject('.gemini/settings.json'),
    entry: (connection, key) => plainEntry(connection, keyText(key, plainVariable), { url: 'httpUrl' }),
    signIn: (name) => `type "/mcp auth ${name}"`,
    projectStep: 'start it in this directory and trust the folder',
  },
  opencode: {
    ...json,
    title: 'opencode',
    command: 'opencode',
    caVariable: 'NODE_EXTRA_CA_CERTS',
    // Version 2 nests its servers, and still reads the layout of version 1.
    section: ({ mcp }) =>
      isObject(mcp) && isObject(mcp['servers']) && !('type' in mcp['servers']) ? ['mcp', 'servers'] : ['mcp'],
    userFile: (machine) => opencodeFile(path.join(xdgConfig(machine), 'opencode')),
    projectFile: opencodeFile,
    entry: opencodeEntry,
    signIn: (name) => `run "opencode mcp auth ${name}"`,
  },
  windsurf: {
    ...json,
    title: 'Windsurf',
    successor: 'devin',
    userFile: ({ home }) => path.join(home, '.codeium', 'windsurf', 'mcp_config.json'),
    projectFile: null,
    entry: (connection, key) => plainEntry(connection, keyText(key, envVariable), { url: 'serverUrl' }),
  },
  zed: {
    ...json,
    title: 'Zed',
    section: () => ['context_servers'],
    userFile: (machine) =>
      machine.platform === 'win32'
        ? path.join(appData(machine), 'Zed', 'settings.json')
        : path.join(
            machine.platform === 'darwin' ? path.join(machine.home, '.config') : xdgConfig(machine),
            'zed',
            'settings.json',
          ),
    projectFile: inProject('.zed/settings.json'),
    readsVariables: false,
    entry: (connection, key) => plainEntry(connection, keyText(key, plainVariable)),
  },
  copilot: {
    ...json,
    title: 'VS Code or Copilot CLI',
    command: 'copilot',
    userFile: ({ env, home }) => path.join(env['COPILOT_HOME'] || path.join(home, '.copilot'), 'mcp-config.json'),
    projectFile: inProject('.mcp.json'),
    entry: (connection, key) => ({ type: connection.kind, ...plainEntry(connection, keyText(key, plainVariable)) }),
  },
  antigravity: {
    ...json,
    title: 'Antigravity',
    command: 'agy',
    userFile: ({ home }) => path.join(home, '.gemini', 'config', 'mcp_config.json'),
    projectFile: inProject('.agents/mcp_config.json'),
    readsVariables: false,
    entry: (connection, key) => plainEntry(connection, keyText(key, plainVariable), { url: 'serverUrl' }),
  },
  devin: {
    ...json,
    title: 'Devin Desktop',
    command: 'devin',
    userFile: (machine) =>
      path.join(machine.platform === 'win32' ? appData(machine) : xdgConfig(machine), 'devin', 'mcp_config.json'),
    projectFile: inProject('.devin/mcp_config.json'),
    readsVariables: false,
    entry: (connection, key) => plainEntry(connection, keyText(key, plainVariable)),
  },
}

/** The clients whose file, folder or program exists. */
export function installedClients(machine: Machine): ClientName[] {
  return clientNames.filter((name) => {
    const { userFile, command } = clients[name]
    const file = userFile(machine)
    const place = path.dirname(file) === path.resolve(machine.home) ? file : path.dirname(file)
    return [place, ...(command === undefined ? [] : programFiles(machine, command))].some((each) => existsSync(each))
  })
}

function keyText(key: Key, reference: (variable: string) => string): string | null {
  return key && ('value' in key ? key.value : reference(key.variable))
}

/** Codex expands nothing, and has keys of its own for variables. */
function codexEntry(connection: Connection, key: Key): Entry {
  if (key === null || 'value' in key) return plainEntry(connection, key?.value ?? null, { headers: 'http_headers' })
  const reference = connection.kind === 'http' ? { bearer_token_env_var: key.variable } : { env_vars: [key.variable] }
  return { ...plainEntry(connection, null), ...reference }
}

function opencodeEntry(connection: Connection, key: Key): Entry {
  const entry = plainEntry(
    connection,
    keyText(key, (name) => `{env:${name}}`),
  )
  if (connection.kind === 'http') return { type: 'remote', ...entry }
  const command = [connection.command, ...connection.args]
  return { type: 'local', command, ...('env' in entry && { environment: entry['env'] }) }
}

function plainEntry(connection: Connection, key: string | null, { url = 'url', headers = 'headers' } = {}): Entry {
  if (connection.kind === 'http')
    return { [url]: connection.url, ...(key !== null && { [headers]: { Authorization: `Bearer ${key}` } }) }
  const env = { ...connection.env, ...(key !== null && { QUORATE_API_KEY: key }) }
  return { command: connection.command, args: connection.args, ...(Object.keys(env).length > 0 && { env }) }
}

function opencodeFile(folder: string): string {
  const withComments = path.resolve(folder, 'opencode.jsonc')
  return existsSync(withComments) ? withComments : path.resolve(folder, 'opencode.json')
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
