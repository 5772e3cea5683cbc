/**
 * The instructions that the dashboard shows for connecting each MCP client by URL, for the servers and groups that the
 * user has chosen.
 */
export type ClientSteps = {
  /** Its name in `quorate client install`. */
  readonly id: string
  /** Where the entry goes. */
  readonly where: string
  readonly entry: (url: string) => string
  readonly signIn: string
  /** The variable that makes it trust a private CA. Without one, it uses the system's certificates. */
  readonly caVariable?: string
}

export type Choice = {
  readonly servers: readonly string[]
  readonly groups: readonly string[]
  readonly search: boolean
}

/** For `quorate connect`. */
export function choiceFlags({ servers, groups, search }: Choice): string {
  const flag = (name: string, values: readonly string[]): string =>
    values.length > 0 ? ` ${name} ${values.join()}` : ''
  return flag('--servers', servers) + flag('--group', groups) + (search ? ' --search' : '')
}

/** The parts of a choice that each need an entry of their own. */
export function choiceEntries(choice: Choice): Choice[] {
  const ofGroups = choice.groups.map((group) => ({ ...choice, servers: [], groups: [group] }))
  return choice.servers.length > 0 || ofGroups.length === 0 ? [{ ...choice, groups: [] }, ...ofGroups] : ofGroups
}

export function choiceUrl(base: string, { servers, groups: [group], search }: Choice): string {
  const query = [servers.length > 0 && `servers=${servers.join()}`, search && 'discovery=search']
    .filter(Boolean)
    .join('&')
  return `${base}/mcp${group ? `/group/${group}` : ''}${query && `?${query}`}`
}

const json = (section: string, entry: (url: string) => object) => (url: string) =>
  JSON.stringify({ [section]: { quorate: entry(url) } }, null, 2)
const fromList = 'Sign in from its list of MCP servers.'
const inTerminal = 'Run this in a terminal'

export const clientSteps: Readonly<Record<string, ClientSteps>> = {
  'Claude Code': {
    id: 'claude-code',
    where: inTerminal,
    entry: (url) => `claude mcp add --scope user --transport http quorate ${url.includes('?') ? `"${url}"` : url}`,
    signIn: 'Type /mcp and choose quorate.',
    caVariable: 'NODE_EXTRA_CA_CERTS',
  },
  Codex: {
    id: 'codex',
    where: 'Add this to ~/.codex/config.toml',
    entry: (url) => `[mcp_servers.quorate]\nurl = "${url}"`,
    signIn: 'Run "codex mcp login quorate".',
    caVariable: 'SSL_CERT_FILE',
  },
  'Gemini CLI': {
    id: 'gemini',
    where: 'Add this to ~/.gemini/settings.json',
    entry: json('mcpServers', (httpUrl) => ({ httpUrl })),
    signIn: 'Type "/mcp auth quorate".',
    caVariable: 'NODE_EXTRA_CA_CERTS',
  },
  Cursor: {
    id: 'cursor',
    where: 'Add this to ~/.cursor/mcp.json',
    entry: json('mcpServers', (url) => ({ url })),
    signIn: fromList,
  },
  'VS Code': {
    id: 'vscode',
    where: 'Add this to ~/.copilot/mcp-config.json',
    entry: json('mcpServers', (url) => ({ type: 'http', url })),
    signIn: 'Start quorate with the command "MCP: List Servers".',
  },
  Antigravity: {
    id: 'antigravity',
    where: 'Add this to ~/.gemini/config/mcp_config.json',
    entry: json('mcpServers', (serverUrl) => ({ serverUrl })),
    signIn: fromList,
  },
  'Devin Desktop': {
    id: 'devin',
    where: 'Add this to ~/.config/devin/mcp_config.json',
    entry: json('mcpServers', (url) => ({ url })),
    signIn: fromList,
  },
  opencode: {
    id: 'opencode',
    where: 'Add this to ~/.config/opencode/opencode.json',
    entry: json('mcp', (url) => ({ type: 'remote', url })),
    signIn: 'Run "opencode mcp auth quorate".',
    caVariable: 'NODE_EXTRA_CA_CERTS',
  },
  Windsurf: {
    id: 'windsurf',
    where: 'Add this to ~/.codeium/windsurf/mcp_config.json',
    entry: json('mcpServers', (serverUrl) => ({ serverUrl })),
    signIn: fromList,
  },
  Zed: {
    id: 'zed',
    where: "Add this to Zed's settings.json",
    entry: json('context_servers', (url) => ({ url })),
    signIn: fromList,
  },
}
