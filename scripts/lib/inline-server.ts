/** MCP servers without a file, so that stored definitions hold no path. */

/**
 * A stdio server's entry. `tools` maps each name to the source of a function from the arguments to the result's text.
 */
export function inlineServer(tools: Readonly<Record<string, string>>): { command: string; args: string[] } {
  const functions = Object.entries(tools).map(([name, source]) => `${name}: ${source}`)
  const program = `const fs = require('fs'), tools = { ${functions.join(', ')} }
let rest = ''
process.stdin.setEncoding('utf8').on('data', (text) => {
  const lines = (rest + text).split(String.fromCharCode(10))
  rest = lines.pop()
  lines.forEach(receive)
})
const receive = (line) => {
  const { id, method, params } = JSON.parse(line)
  const results = {
    initialize: () => ({ protocolVersion: '2025-06-18', capabilities: { tools: {} }, serverInfo: { name: 'inline', version: '1' } }),
    ping: () => ({}),
    'tools/list': () => ({ tools: Object.keys(tools).map((name) => ({ name, inputSchema: { type: 'object' } })) }),
    'tools/call': () => ({ content: [{ type: 'text', text: String(tools[params.name](params.arguments)) }] }),
  }
  const answer = results[method] ? { result: results[method]() } : { error: { code: -32601, message: 'Method not found' } }
  if (id !== undefined) console.log(JSON.stringify({ jsonrpc: '2.0', id, ...answer }))
}`
  return { command: 'node', args: ['-e', program] }
}
