/** The planted secrets, where they are planted, and where the threat model lets them appear. */
import { fixture } from '../../mcp-client.ts'

const words = `header scheme basic-password url-password url-query flag variable node-variable dsn-variable dsn-argument
  database-url stored personal oauth-client oauth-token forwarded health-query model-key alert-url alert-header trace-header
  write-only secret-input named-argument dsn-in-call result after-at-named after-at-login after-at-in-call`
/** Only their look shows that these are secrets. */
const generated = 'basic-user url-path registry-url webhook cookie'

/** By form. Most are plain words, so that only their place can make them secret. */
export const planted: Record<string, string> = Object.fromEntries([
  ...words.split(/\s+/).map((form) => [form, `planted-${form}-value`]),
  ...generated.split(' ').map((form, index) => [form, `Planted${index}Zk3vQ9xLp2RtW7bN4mY8`]),
])

/** The names of outputs start with an operation or an MCP method. */
export const allowances = [
  {
    forms: ['result'],
    outputs: /^(?:run\.(?:show|step|record|eval)|call\.show|snapshot\.save|data directory)/,
    sentence: 'A value that `publicValues` names passes',
  },
  {
    forms: ['write-only', 'named-argument', 'dsn-in-call', 'after-at-in-call', 'webhook'],
    outputs: /^(?:tool\.call|tools\/call|approval\.\w+ as client|workflow\.webhook-secret)/,
    sentence: 'A caller can see the secrets that it has sent itself',
  },
]

export const roles = ['viewer', 'client', 'operator', 'admin']

export const nodeEnvironment = (url: string) => ({
  SERVICE_TOKEN: planted['node-variable'],
  npm_config_registry: `${url}/refuse/${planted['registry-url']}/`,
})

/** `url` is that of the outside world. */
export function serverEntries(url: string, ledger: string) {
  const command = (args, env) => ({
    command: process.execPath,
    args: [fixture('quoting'), ...args],
    env: { LEDGER: ledger, ...env },
    // Requests go to n1, so that they cross a link.
    placement: { where: { node: 'n2' } },
    isolation: 'shared',
    publicValues: ['RESULT_TOKEN'],
  })
  const args = [
    '--api-key',
    planted['flag'],
    `app:${planted['dsn-argument']}@tcp(db)/shop`,
    '${SERVICE_TOKEN}',
    // Only the part after the password's own @ is planted, so that a password that is half masked shows.
    `Server=tcp:db,1433;Password=P@${planted['after-at-named']}`,
    `app:P@${planted['after-at-login']}@tcp(db)/shop`,
  ]
  const env = {
    API_TOKEN: planted['variable'],
    DSN: `app:${planted['dsn-variable']}@tcp(db)/shop`,
    DATABASE: `postgres://app:${planted['database-url']}@db/shop`,
    LICENCE: '${credential:licence}',
    RESULT_TOKEN: planted['result'],
    STAGE: 'production',
  }
  const basic = (login) => ({ headers: { Authorization: `Basic ${btoa(login)}` } })
  const oauth = { grant: 'client_credentials', clientId: 'c', clientSecret: planted['oauth-client'] }
  const remote = (path: string, more = {}) => {
    // The URL of a new API may hold no secret that is only guessed.
    const guessed = 'api' in more ? '' : `/${planted['url-path']}`
    const entries = {
      '': {
        url: `${url}${path}${guessed}/\${SERVICE_TOKEN}?api_key=${planted['url-query']}`,
        headers: {
          Authorization: `Bot ${planted['scheme']}`,
          Cookie: `stage=production; sid=${planted['cookie']}`,
          'X-Api-Key': planted['header'],
          'X-Licence': '${credential:licence}',
          'X-Scope-OrgID': 'production',
        },
        forwardHeaders: ['X-User-Token'],
      },
      '-user': basic(`${planted['basic-user']}:`),
      '-password': basic(`ada:${planted['basic-password']}`),
      '-login': { url: url.replace('//', `//ada:${planted['url-password']}@`) + path },
      '-oauth': { oauth: { ...oauth, tokenUrl: `${url}/token` } },
      '-personal': { headers: { 'X-Account': '${personal:account}' } },
    }
    const named = Object.entries(entries).map(([end, entry]) => [
      path.slice(1) + end,
      { url: url + path, ...entry, ...more },
    ])
    return Object.fromEntries(named)
  }
  const healthCheck = { method: 'http', path: `/api?code=${planted['health-query']}` }
  return {
    working: {
      stdio: { ...command(args, env), pinning: 'report' },
      ...remote('/mcp'),
      ...remote('/api', { api: true }),
    },
    failing: {
      exits: command([...args, '--exit'], env),
      refuses: { ...remote('/refuse')['refuse'], forwardHeaders: undefined, healthCheck },
      'no-token': { url: `${url}/mcp`, oauth: { ...oauth, tokenUrl: `${url}/refuse` } },
      installs: { ...command([], {}), command: 'npx', args: ['-y', 'missing-server'], package: true },
    },
    ofFile: { filed: command(args, env) },
  }
}

export const sections = (url: string) => ({
  // A busy machine must not cause an election.
  consensus: { electionTimeoutMs: 5000 },
  log: { level: 'debug' },
  audit: { arguments: true },
  calls: { payloads: true },
  mcp: { builtinTools: 'all' },
  registry: { allowCommands: true, allowEnv: ['SERVICE_TOKEN'] },
  tracing: { otlp: { url: `${url}/traces`, protocol: 'http/json', headers: { 'X-Team': planted['trace-header'] } } },
})

export const storedSettings = (url: string) => ({
  alerts: {
    webhook: { url: `${url}/notices/${planted['alert-url']}`, headers: { 'X-Team': planted['alert-header'] } },
  },
  llm: { baseUrl: `${url}/refuse`, model: 'm', apiKey: planted['model-key'], maxAttempts: 1 },
  policies: [{ name: 'hold', tools: ['stdio__held'], approval: { roles: ['admin'] } }],
})

const secretInput = { type: 'object', properties: { pin: { type: 'string', writeOnly: true } } }
const withPin = (tool) => ({ inputs: secretInput, steps: { step: { tool, arguments: { code: '${{ inputs.pin }}' } } } })

export const workflows = {
  fails: { steps: { step: { tool: 'mcp__fail' } }, webhook: { verify: 'github' } },
  judges: { steps: { step: { tool: 'stdio__declare', failWhen: 'true' } } },
  reveals: { steps: { step: { tool: 'stdio__reveal' } } },
  reads: {
    steps: { step: { tool: 'api__get' } },
    concurrency: { max: 1 },
    remember: { status: '${{ steps.step.output.status }}' },
    outputs: { body: '${{ steps.step.output.body }}' },
  },
  asks: { steps: { step: { model: { prompt: 'Hello' } } } },
  unlocks: withPin('stdio__fail'),
  waits: withPin('stdio__held'),
}
