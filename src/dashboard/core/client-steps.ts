/** How each MCP client is connected by hand, with a URL. */
export type ClientSteps = {
  /** Where the entry goes. */
  readonly where: string
  readonly entry: (url: string) => string
  readonly signIn: string
  /** The variable that makes it trust a private CA. Without one, it uses the system's certificates. */
  readonly caVariable?: string
}

const json = (section: string, entry: (url: string) => object) => (url: string) =>
  JSON.stringify({ [section]: { quorate: entry(url) } }, null, 2)
const fromList = 'Sign in from its list of MCP servers.'
const inTerminal = 'Run this in a terminal'

export const clientSteps: Readonly<Record<string, ClientSteps>> = {
  'Claude Code': {
    where: inTerminal,
    entry: (url) => `claude mcp add --scope user --transport http quorate ${url}`,
    signIn: 'Type /mcp and choose quorate.',
    caVariable: 'NODE_EXTRA_CA_CERTS',
  },
  Codex: {
    where: 'Add this to ~/.codex/config.toml',
    entry: (url) => `[mcp_servers.quorate]\nurl = "${url}"`,
    signIn: 'Run "codex mcp login quorate".',
    caVariable: 'SSL_CERT_FILE',
  },
  'Gemini CLI': {
    where: 'Add this to ~/.gemini/settings.json',
    entry: json('mcpServers', (httpUrl) => ({ httpUrl })),
    signIn: 'Type "/mcp auth quorate".',
    caVariable: 'NODE_EXTRA_CA_CERTS',
  },
  Cursor: { where: 'Add this to ~/.cursor/mcp.json', entry: json('mcpServers', (url) => ({ url })), signIn: fromList },
  'VS Code': {
    where: 'Run "MCP: Open User Configuration", and add this',
    entry: json('servers', (url) => ({ type: 'http', url })),
    signIn: 'Start quorate with the command "MCP: List Servers".',
  },
  opencode: {
    where: 'Add this to ~/.config/opencode/opencode.json',
    entry: json('mcp', (url) => ({ type: 'remote', url })),
    signIn: 'Run "opencode mcp auth quorate".',
    caVariable: 'NODE_EXTRA_CA_CERTS',
  },
  Windsurf: {
    where: 'Add this to ~/.codeium/windsurf/mcp_config.json',
    entry: json('mcpServers', (serverUrl) => ({ serverUrl })),
    signIn: fromList,
  },
  Zed: {
    where: "Add this to Zed's settings.json",
    entry: json('context_servers', (url) => ({ url })),
    signIn: fromList,
  },
}
