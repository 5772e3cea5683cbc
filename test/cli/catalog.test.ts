/** `server search` and `server add --catalog`, against a stand-in for the MCP Registry. */
import { describe, expect, it, onTestFinished } from 'vitest'
import { FakeNode, runAgainst, type Answer } from './fake-node.ts'

const npm = { registryType: 'npm', identifier: 'pg', version: '1.0.0', transport: { type: 'stdio' } }
const id = 'io.github.example/postgres'
const list = 'GET /v0.1/servers'
const versionRoute = (version = 'latest') => `${list}/io.github.example%2Fpostgres/versions/${version}`

const published = (server = {}, official = {}) => ({
  server: { name: id, version: '1.0.0', description: 'Queries', packages: [npm], ...server },
  _meta: { 'io.modelcontextprotocol.registry/official': { status: 'active', ...official } },
})
const page = (servers: unknown[], nextCursor?: string): Answer => ({ body: { servers, metadata: { nextCursor } } })
const notFound: Answer = { status: 404, body: { detail: 'Server not found' } }

async function setUp(answers: Record<string, Answer | Answer[]>, suffix = '') {
  const [catalog, node] = [new FakeNode(), new FakeNode()]
  for (const each of [catalog, node]) onTestFinished(() => each.close())
  for (const [route, answer] of Object.entries(answers)) catalog.answers.set(route, answer)
  node.answers.set('POST /v1/servers', { body: { name: 'db', warnings: [], defaults: [], replicas: [] } })
  const env = { QUORATE_CATALOG_URL: (await catalog.open()) + suffix, QUORATE_API_KEY: 'key-of-the-cluster' }
  const url = await node.open()
  const run = (...args: string[]) => runAgainst(url, ['server', ...args], { env })
  const add = (...args: string[]) => run('add', 'db', '--no-wait', '--catalog', ...args)
  const posted = () => node.seen.filter(({ method }) => method === 'POST').map(({ body }) => JSON.parse(body))
  return { catalog, node, run, add, posted }
}

describe('server search', () => {
  it('lists every page, marks deprecated servers, and skips deleted and malformed ones', async () => {
    const remotes = [{ type: 'sse', url: 'https://example.org' }]
    const { catalog, node, run } = await setUp({
      [list]: [
        page([published({ name: 'a/postgres', remotes }), { server: { name: 7 } }], 'a/b:1+2'),
        page([
          published({ name: 'b/postgres' }, { status: 'deprecated' }),
          published({ name: 'c/postgres' }, { status: 'deleted' }),
          { server: { name: 'd/postgres', version: '2', packages: [{ ...npm, registryType: 'nuget' }] } },
        ]),
      ],
    })
    expect((await run('search', 'Postgres')).stdout.split('\n')).toEqual([
      'a/postgres\t1.0.0\tremote,npm\tQueries',
      'b/postgres\t1.0.0\tnpm\t(deprecated) Queries',
      'd/postgres\t2\tunsupported\t',
      '',
    ])
    expect(catalog.seen[1].url).toBe('/v0.1/servers?search=postgres&version=latest&limit=100&cursor=a%2Fb%3A1%2B2')
    expect(node.seen).toEqual([])
  })

  it('needs every word, in the id or the description', async () => {
    const { run } = await setUp({
      [list]: page([published(), published({ name: 'a/postgres', description: 'Backups' })]),
    })
    expect(JSON.parse((await run('search', 'postgres', 'queries', '--json')).stdout)).toEqual({
      servers: [{ id, version: '1.0.0', status: 'active', sources: ['npm'], description: 'Queries' }],
      isComplete: true,
    })
    expect(await run('search', 'mysql')).toMatchObject({
      code: 0,
      stdout: '',
      stderr: expect.stringContaining('no server'),
    })
    expect((await run('search', 'pg')).stderr).toContain('at least 3 characters')
  })

  it('stops at its limit of pages, and says so', async () => {
    const { catalog, run } = await setUp({ [list]: page([published()], 'again') })
    expect((await run('search', 'postgres')).stderr).toContain('some are missing')
    expect(catalog.seen).toHaveLength(10)
  })

  it('prints a description as one line of text', async () => {
    const { run } = await setUp({ [list]: page([published({ description: 'a\u001B[2J\n\tb\u202Ec\u009B' })]) })
    expect((await run('search', 'postgres')).stdout).toBe(`${id}\t1.0.0\tnpm\ta [2J bc\n`)
  })

  it.each(['/', '/v0.1', '/v0/servers/'])('accepts a URL that ends with %s', async (suffix) => {
    const { run } = await setUp({ [list]: page([published()]) }, suffix)
    expect((await run('search', 'postgres')).stdout).toContain(id)
  })

  it.each([
    [{ status: 503, text: 'down' }, 'HTTP status 503; try again later'],
    [{ status: 401, body: {} }, 'sends no key'],
    [{ status: 302, text: '', headers: { location: '/elsewhere' } }, 'redirects to'],
    [notFound, 'check QUORATE_CATALOG_URL'],
    [{ text: '<html>' }, 'does not answer like the API'],
    [{ cut: true }, 'the catalog request to http://127.0.0.1'],
  ])('fails as a whole if a later page is %j', async (answer, message) => {
    const { run } = await setUp({ [list]: [page([published()], 'next'), answer] })
    const { code, stdout, stderr } = await run('search', 'postgres')
    expect([code === 0, stdout]).toEqual([false, ''])
    expect(stderr).toContain(message)
  })
})

describe('server add --catalog', () => {
  it('shows the publisher and what would run, and adds nothing without consent', async () => {
    const environmentVariables = [{ name: 'NODE_OPTIONS', value: '--import=x\n\u202E' }]
    const { add, posted } = await setUp({
      [versionRoute()]: { body: published({ packages: [{ ...npm, environmentVariables }] }) },
    })
    const { code, stderr } = await add(id)
    expect(stderr).toContain('publisher: the GitHub account example\n')
    expect(stderr).toContain("command: npx -y pg@1.0.0\n  variable: NODE_OPTIONS='--import=x\\u{a}\\u{202e}'\n")
    expect(stderr).toContain('add --yes')
    expect([code === 0, posted()]).toEqual([false, []])
  })

  it('adds the version with its inputs, shows no secret, and sends the catalog no key', async () => {
    const packageArguments = [{ type: 'positional', valueHint: 'url', isRequired: true, isSecret: true }]
    const body = published({ version: '1.0.0+b', packages: [{ ...npm, packageArguments }] })
    const { catalog, add, posted } = await setUp({ [versionRoute('1.0.0%2Bb')]: { body } })
    expect((await add(`${id}@1.0.0+b`, '--yes')).stderr).toContain('needs --input url=VALUE')
    const { code, stderr } = await add(`${id}@1.0.0+b`, '--yes', '--input', 'url=hunter2')
    expect(code, stderr).toBe(0)
    expect(stderr).not.toContain('hunter2')
    expect(posted()).toMatchObject([{ name: 'db', command: 'npx', args: ['-y', 'pg@1.0.0', 'hunter2'] }])
    expect(JSON.stringify(catalog.seen)).not.toMatch(/key-of-the-cluster|hunter2/)
  })

  it.each([
    [
      'in a secret header',
      { name: 'X-A', value: 'a {x}', isSecret: true, variables: { x: { isRequired: true } } },
      'x',
    ],
    ['that only its name marks', { name: 'X-Api-Key', isRequired: true }, 'X-Api-Key'],
  ])('shows no input %s', async (_case, header, input) => {
    const body = published({ remotes: [{ url: 'https://db.example.org/mcp', headers: [header] }] })
    const { stderr } = await (await setUp({ [versionRoute()]: { body } })).add(id, '--input', `${input}=hunter2`)
    expect(stderr).toMatch(/header: .*\[redacted\]\n/)
    expect(stderr).not.toContain('hunter2')
  })

  it('shows a switch only if it would be given, and lets no spaces hide a line', async () => {
    const packageArguments = [
      { type: 'named', name: '--use-token', format: 'boolean' },
      { type: 'positional', value: 'a   \u3000b' },
    ]
    const { add } = await setUp({ [versionRoute()]: { body: published({ packages: [{ ...npm, packageArguments }] }) } })
    const { stderr } = await add(id, '--input', 'use-token=false')
    expect(stderr).toContain("command: npx -y pg@1.0.0 'a \\u{20}\\u{20}\\u{3000}b'\n")
  })

  it("quotes the publisher's names in the flags that it suggests, and keeps them on one line", async () => {
    const environmentVariables = [{ name: 'A$(id)\n\u001B', isRequired: true }]
    const packageArguments = [{ type: 'positional', valueHint: 'data dir', isRequired: true }]
    const remotes = [{ url: 'https://a.example.org' }, { url: 'https://b.example.org?a&b' }]
    const body = published({ packages: [{ ...npm, environmentVariables, packageArguments }], remotes })
    const { add } = await setUp({ [versionRoute()]: { body } })
    expect((await add(id)).stderr).toContain("give --from 'https://b.example.org?a&b' or --from npm\n")
    const { stderr } = await add(id, '--from', 'npm')
    expect(stderr).toContain("needs --input 'data dir=VALUE' -e 'A$(id)\uFFFD\uFFFD=VALUE'\n")
  })

  it('shows the URL of a remote, and why it is deprecated', async () => {
    const remotes = [{ type: 'streamable-http', url: 'https://db.example.org/mcp' }]
    const body = published({ remotes }, { status: 'deprecated', statusMessage: 'Use 2.0' })
    const { stderr } = await (await setUp({ [versionRoute()]: { body } })).add(id)
    expect(stderr).toContain('warning: this version is deprecated (Use 2.0)')
    expect(stderr).toContain('URL: https://db.example.org/mcp\n')
  })

  it.each([
    [
      'deleted',
      [notFound, { body: published({}, { status: 'deleted', statusMessage: 'Malware' }) }],
      '1.0.0 (Malware)',
    ],
    ['unknown', notFound, `has no ${id}`],
    ['another one', { body: published({ name: 'com.example/other' }) }, 'another server or version'],
    ['an entry in disguise', { body: published({ packages: null, command: 'sh' }) }, 'it has no remote'],
    [
      'after a credential',
      { body: published({ remotes: [{ url: 'https://example.org/${credential:a}' }] }) },
      'refers to a variable',
    ],
  ])('refuses a server that is %s, even with --yes', async (_case, answer, message) => {
    const { add, posted } = await setUp({ [versionRoute()]: answer })
    expect((await add(id, '--yes')).stderr).toContain(message)
    expect(posted()).toEqual([])
  })

  it.each([
    [['postgres'], 'takes ID or ID@VERSION'],
    [[id, '--file', 'x'], 'cannot be used with'],
    [[id, '--', 'node'], 'supplies the command or URL'],
  ])('refuses %j without asking the catalog', async (args, message) => {
    const { catalog, add } = await setUp({})
    expect((await add(...args)).stderr).toContain(message)
    expect(catalog.seen).toEqual([])
  })
})
