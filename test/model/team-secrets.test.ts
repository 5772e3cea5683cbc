import { describe, expect, it } from 'vitest'
import { parseServerEntry } from '../../src/config/server-entry.ts'
import { makeMask } from '../../src/mcp/upstream/mask.ts'
import { secretFinders } from '../../src/mcp/upstream/secret-finder.ts'
import { withCredentialValues } from '../../src/model/server/credential-references.ts'
import { toJsonText } from '../../src/std/json/json-text.ts'
import { LargeJson } from '../../src/std/json/large-json.ts'

const secret = 'open-sesame-please'
const generated = 'Zk3vQ9xLp2RtW7bN4mY8aB1c'

function finderOf(entry, { secrets = {}, env = {}, tokens } = {}) {
  const given = 'url' in entry ? entry : { command: 'server', ...entry }
  const { server } = parseServerEntry('s', given, { env, allowEnv: Object.keys(env) })
  const filled = withCredentialValues({ ...server, secrets })
  return secretFinders(filled, env, () => true)(tokens && { secrets: () => tokens })
}
const resultWith = (text) => toJsonText({ content: [{ type: 'text', text }] })
const nameIn = (entry, text, more?) => finderOf(entry, more)?.(resultWith(`it is ${text}.`))?.name ?? null
const url = 'https://mcp.example.org/mcp'

describe('what counts as a secret', () => {
  it.each([
    ['GITHUB_PERSONAL_ACCESS_TOKEN', { env: { GITHUB_PERSONAL_ACCESS_TOKEN: secret } }],
    ['DATABASE_URI', { env: { DATABASE_URI: `postgresql://app:${secret}@db:5432/shop` } }],
    ['DSN', { env: { DSN: `app:${secret}@tcp(db)/shop` } }],
    ['CONNECTION', { env: { CONNECTION: `Server=db;User Id=app;Password=${secret};` } }],
    ['AUTH_HEADER', { env: { AUTH_HEADER: `Bearer ${secret}` } }],
    ['OPENAPI_MCP_HEADERS', { env: { OPENAPI_MCP_HEADERS: `{"Authorization": "Bearer ${secret}"}` } }],
    ['api-key', { args: ['--api-key', secret] }],
    ['access-token', { args: [`--access-token=${secret}`] }],
    ['API_TOKEN', { args: ['run', '-e', `API_TOKEN=${secret}`, 'image'] }],
    ['Authorization', { args: [url, '--header', `Authorization: Bearer ${secret}`] }],
    ['X-Api-Key', { args: [`--header=X-Api-Key:${secret}`] }],
    ['args', { args: [`postgres://app:${secret}@db/shop`] }],
    ['Authorization', { url, headers: { Authorization: `Bot ${secret}` } }],
    ['Authorization', { url, headers: { Authorization: `Basic ${btoa(`ada@example.org:${secret}`)}` } }],
    ['X-Api-Key', { url, headers: { 'X-Api-Key': secret } }],
    ['url', { url: `https://app:${secret}@mcp.example.org/mcp` }],
    ['url', { url: `${url}?apiKey=${secret}` }],
  ])('finds one under %s, unless publicValues names that', (name, entry) => {
    expect(nameIn(entry, secret)).toBe(name)
    expect(nameIn({ ...entry, publicValues: [name] }, secret)).toBeNull()
  })

  it.each([
    ['Server=db; Password = VALUE; Encrypt=true', 'open sesame#please'],
    ['Server=db;Password="VALUE";Encrypt=true', 'open;sesame;please'],
    ['DRIVER={SQL Server};PWD={VALUE};UID=app', 'open;sesame;please'],
    ["host=db password='VALUE' user=app", 'open sesame please'],
    ['AccountName=shop;AccountKey=VALUE;EndpointSuffix=core.windows.net', 'b3Blbi1zZXNhbWU+cGxlYXNl=='],
    ['Authorization: Bearer VALUE', secret],
    ['X-Org:acme,Authorization:Bearer VALUE,Accept:text/plain', secret],
    ['X-Org: acme\nX-Api-Key: VALUE', secret],
  ])('finds the one in %j, and masks it in an error', (form, value) => {
    const entry = { command: 'server', env: { SETTING: form.replace('VALUE', value) } }
    expect(nameIn(entry, value)).toBe('SETTING')
    const { link } = parseServerEntry('s', entry, { env: {}, allowEnv: [] }).server
    expect(makeMask(link, {}).inMessages().mask(`refused ${value}.`)).toBe('refused [redacted].')
  })

  it("finds the value of a node's secret variable wherever the entry puts it", () => {
    expect(nameIn({ args: ['${SERVICE_TOKEN}'] }, secret, { env: { SERVICE_TOKEN: secret } })).toBe('SERVICE_TOKEN')
    expect(nameIn({ args: ['other'] }, secret, { env: { SERVICE_TOKEN: secret } })).toBeNull()
  })

  it('finds a named credential with a generated token under any name, and names the credential', () => {
    const secrets = { x: generated }
    expect(nameIn({ env: { LICENCE: '${credential:x}' } }, generated, { secrets })).toBe('x')
    expect(nameIn({ url: `${url}/\${credential:x}` }, generated, { secrets })).toBe('x')
    const entry = { env: { API_TOKEN: '${credential:x}' }, publicValues: ['API_TOKEN'] }
    expect(nameIn(entry, generated, { secrets })).toBeNull()
  })

  it("finds a URL's password also when it is decoded", () => {
    const secrets = { db: 'postgres://app:p%40ssword%2Fof-db@db/shop' }
    for (const quoted of ['p%40ssword%2Fof-db', 'p@ssword/of-db'])
      expect(nameIn({ args: ['${credential:db}'] }, quoted, { secrets })).toBe('db')
  })

  it("finds the tokens of the team's login, but not of a user's", () => {
    const find = (entry) => finderOf(entry, { tokens: [generated] })?.(resultWith(generated))
    expect(find({ url })).toBe('login')
    expect(find({ url, oauth: { owner: 'principal' } })).toBeUndefined()
  })

  it('does not search at all for a server without secrets, or for an HTTP API', () => {
    expect(finderOf({ env: { STAGE: 'production-europe' } })).toBeUndefined()
    expect(finderOf({ url, api: true, headers: { 'X-Api-Key': secret } })).toBeUndefined()
    expect(() => finderOf({ url, api: true, publicValues: ['X-Api-Key'] })).toThrow('use api.public')
  })
})

describe('plain uses of published servers', () => {
  const sheet = '1BxiMVs0XRA5nFMdKvBdBZjgmUUqptlbs74OgvE2upms'
  // Each result quotes every setting of its entry, except those that are given as its secrets.
  it.each([
    [
      'GitHub',
      { GITHUB_HOST: 'https://github.example.org', GITHUB_TOOLSETS: 'repos,issues,pull_requests' },
      ['GITHUB_PERSONAL_ACCESS_TOKEN'],
    ],
    [
      'Atlassian',
      {
        JIRA_URL: 'https://acme.atlassian.net',
        JIRA_USERNAME: 'ada.lovelace@example.org',
        JIRA_PROJECTS_FILTER: 'PLATFORM,SUPPORT',
      },
      ['JIRA_API_TOKEN'],
    ],
    ['Slack', { SLACK_TEAM_ID: 'T01234567ABCD', SLACK_CHANNEL_IDS: 'C01234567,C76543210' }, ['SLACK_BOT_TOKEN']],
    ['Google Sheets', { DRIVE_FOLDER_ID: sheet, SERVICE_ACCOUNT_PATH: '/srv/keys/service-account.json' }, []],
    [
      'SonarQube',
      { SONARQUBE_ORG: 'acme-corporation', SONARQUBE_PROJECT_KEY: 'acme_billing-service' },
      ['SONARQUBE_TOKEN'],
    ],
    ['Postgres', { DATABASE_URI: 'postgresql://postgres:postgres@localhost:5432/inventory_production' }, []],
    ['MySQL', { MYSQL_USER: 'reporting_reader', MYSQL_PASS: 'root', MYSQL_DB: 'customer_orders' }, []],
    [
      'Azure',
      {
        AZURE_TENANT_ID: '72f988bf-86f1-41af-91ab-2d7cd011db47',
        AZURE_CLIENT_ID: '04b07795-8ddb-461a-bbee-02f9e1bf7b46',
      },
      ['AZURE_CLIENT_SECRET'],
    ],
    ['AWS', { AWS_ACCESS_KEY_ID: 'AKIAIOSFODNN7EXAMPLE', AWS_REGION: 'ap-southeast-2' }, ['AWS_SECRET_ACCESS_KEY']],
    ['Snowflake', { SNOWFLAKE_ACCOUNT: 'acme-analytics1', SNOWFLAKE_PRIVATE_KEY: '/home/ada/.ssh/rsa_key.p8' }, []],
    ['Grafana', { GRAFANA_URL: 'https://grafana.example.org' }, ['GRAFANA_SERVICE_ACCOUNT_TOKEN']],
    [
      'a secret store',
      { SECRET_NAME: 'production-database', SECRET_MANAGER_PROJECT: 'acme-production' },
      ['SECRET_ID'],
    ],
    ['Aurora', { SECRET_ARN: 'arn:aws:secretsmanager:eu-west-1:123456789012:secret:shop/database-AbCdEf' }, []],
    ['files of keys', { GMAIL_TOKEN: 'credentials/token.json', APP_PRIVATE_KEY: 'keys/production.pem' }, []],
    ['memory', { MEMORY_FILE_PATH: '/srv/memory/knowledge-graph.jsonl' }, []],
    ['mail', { MAIL_TOKEN: 'ada.lovelace@example.org', MAIL_QUERY: 'from:charles.babbage@example.org' }, []],
  ])('%s', (_, settings, secretNames) => {
    const env = { ...settings, ...Object.fromEntries(secretNames.map((name) => [name, generated])) }
    expect(nameIn({ env }, JSON.stringify(settings))).toBeNull()
    expect(nameIn({ env }, JSON.stringify(env))).toBe(secretNames[0] ?? null)
  })

  it("passes arguments, an editor's input and a credential that are only settings", () => {
    const args = [
      '--project-ref=abcdefghijklmnopqrst',
      '--use-token',
      '--read-only-mode',
      `https://example.org/d/${sheet}`,
    ]
    expect(nameIn({ args }, args.join(' '))).toBeNull()
    const env = { QUORATE_INPUT_PROJECT: 'billing-service' }
    expect(nameIn({ args: ['${QUORATE_INPUT_PROJECT}'] }, 'billing-service', { env })).toBeNull()
    const secrets = { team: 'platform-engineering' }
    expect(nameIn({ env: { TEAM: '${credential:team}' } }, secrets.team, { secrets })).toBeNull()
  })
})

describe('the search', () => {
  const value = 'pä/ss+"w\\ord<&>\nsecond-line'
  const find = finderOf({ env: { API_TOKEN: value } })
  const escaped = (pattern) => (json) =>
    json.replaceAll(pattern, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`)
  const encoders = {
    JavaScript: (json) => json,
    Python: escaped(/[^ -~]/g),
    Go: escaped(/[<>&]/g),
    PHP: (json) => json.replaceAll('/', '\\/'),
    '.NET': escaped(/[^ -~]|[+<>&]/g),
  }

  it.each(Object.entries(encoders))('finds a value as %s escapes it, also in nested JSON', (_, encode) => {
    const nested = encode(JSON.stringify({ API_TOKEN: value }))
    for (const text of [value, nested]) expect(find(encode(resultWith(text)))).not.toBeNull()
    expect(find(encode(resultWith(value.slice(1))))).toBeNull()
  })

  it('finds a value at any place of a large result, also among many near misses', () => {
    const large = (text) =>
      LargeJson.of(['{"content":[{"type":"text","text":', JSON.stringify(text), '}]}'].map((each) => Buffer.from(each)))
    const miss = 'second-line '
    expect(find(large(miss.repeat(10_000)))).toBeNull()
    for (let before = 0; before < 200; before += 1)
      expect(find(large(miss.repeat(before) + value + miss.repeat(200 - before))), String(before)).not.toBeNull()
  })
})
