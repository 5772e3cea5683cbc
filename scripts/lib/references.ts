/** Generates the reference pages of the manual from the source. */
import { readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { exitCodeOf } from '../../src/cli/exit-codes.ts'
import { rpcCodes } from '../../src/mcp/protocol/json-rpc.ts'
import { httpStatus } from '../../src/model/http-status.ts'
import { errorCodes } from '../../src/model/operating-error.ts'
import { repositoryRoot } from './node-process.ts'

/** The text of each generated page, by its path. */
export function referencePages(): Record<string, string> {
  return { 'docs/reference/errors.md': errorsPage(), 'docs/reference/metrics.md': metricsPage() }
}

const notice = '<!-- Generated from the source by "npm run docs". -->'
const source = (file: string): string => readFileSync(path.join(repositoryRoot, 'src', file), 'utf8')
const code = (text: string): string => `\`${text}\``
const sentence = (text: string): string => text.replace(/^./, (first) => first.toUpperCase()).replace(/\.?$/, '.')

function table(head: string[], rows: (string | number)[][]): string {
  return [head, head.map(() => '-'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n')
}

function described(text: string, pattern: RegExp, name: string): string {
  const comment = pattern.exec(text)?.[1]
  if (comment === undefined) throw new Error(`${name} needs a comment that says what it means`)
  return sentence(comment)
}

function errorsPage(): string {
  const [errors, rpc] = [source('model/operating-error.ts'), source('mcp/protocol/json-rpc.ts')]
  const codeRows = errorCodes.toSorted().map((name) => {
    const meaning = described(errors, new RegExp(`'${name}', // (.*)`), name)
    return [code(name), httpStatus[name], exitCodeOf[name], meaning]
  })
  const rpcRows = Object.entries(rpcCodes)
    .filter(([, number]) => number > -32_000)
    .map(([name, number]) => [number, described(rpc, new RegExp(`/\\*\\* (.*) \\*/\\n +${name}:`), name)])
  return `# Error codes

${notice}

Every expected failure has a stable \`code\`. Match on it, not on the message. The HTTP API returns it in \`error.code\`, an MCP
client finds it in \`error.data.code\`, and the CLI turns it into an exit code.

\`\`\`json
{ "error": { "code": "no-leader", "message": "...", "retry": "elsewhere", "traceId": "..." } }
\`\`\`

Status 503 means that the request certainly had no effect. After \`outcome-unknown\` it may have had one.

${table(['Code', 'HTTP', 'Exit', 'Meaning'], codeRows)}

## JSON-RPC codes

A server's own errors reach the client unchanged. Beside the standard codes, Quorate uses these:

${table(['Code', 'Meaning'], rpcRows)}
`
}

const declaration =
  /\.(gauge|counter|eventCounter|histogram)\(\s*'([a-z0-9_]+)',\s*(?:'([^']*)'|"([^"]*)")(?:,\s*('\w+'|\[[^\]]*\]))?/g

function metricsPage(): string {
  const files = readdirSync(path.join(repositoryRoot, 'src'), { recursive: true, encoding: 'utf8' })
  const rows = files
    .filter((file) => file.endsWith('.ts'))
    .flatMap((file) => [...source(file).matchAll(declaration)])
    .map(([, kind, name = '', help, otherHelp, labels = '']) => [
      code(name),
      kind === 'eventCounter' ? 'counter' : (kind ?? ''),
      (labels.match(/\w+/g) ?? []).map(code).join(', '),
      help ?? otherHelp ?? '',
    ])
    .sort(([a = ''], [b = '']) => (a < b ? -1 : 1))
  return `# Metrics

${notice}

Each node serves its own metrics at \`/metrics\`, in the Prometheus text format. Scrape every node. Counters start at zero when
a node starts. For ready-made rules and a dashboard, see the [deployment examples](../operate/deploy.md#run-under-a-supervisor).

\`\`\`sh
curl http://127.0.0.1:6270/metrics
\`\`\`

${table(['Name', 'Type', 'Labels', 'Meaning'], rows)}
`
}
