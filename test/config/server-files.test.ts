import { expect, it } from 'vitest'
import { parseServerEntry } from '../../src/config/server-entry.ts'
import { withPackageDirectory } from '../../src/model/server/package.ts'
import { readServerFile } from '../../src/config/server-files/read.ts'

function read(document, { inputs = [], ...options } = {}) {
  const text = typeof document === 'string' ? document : JSON.stringify(document)
  const pairs = inputs.map((each) => each.split(/=(.*)/s).slice(0, 2))
  const reading = readServerFile({
    file: 'file',
    text,
    inputs: pairs,
    provided: [],
    platform: 'linux',
    takesOnly: true,
    ...options,
  })
  if (reading.entry === null) throw reading.missing
  const code = options.isBundle && { package: { upload: 'a'.repeat(64) } }
  expect(parseServerEntry('s', { ...reading.entry, ...code }).warnings).toEqual([])
  return reading
}

const block = '"mcpServers": {\n  "My DB": {"command": "db"}, // a comment\n}'

it.each([
  `{${block}}`,
  `\uFEFF{${block.replaceAll('\n', '\r\n')}}`,
  `\`\`\`json\n{${block}}\n\`\`\`\n`,
  '"My DB": {"command": "db"}',
])("takes the only server of a README's block: %j", (text) =>
  expect(read(text)).toMatchObject({ name: 'My-DB', entry: { command: 'db' } }),
)

it('asks which of several servers is meant', () => {
  const document = { mcpServers: { a: { command: 'a' }, b: { command: 'b' } } }
  expect(() => read(document)).toThrow('give the name of one: a, b')
  expect(read(document, { name: 'b' }).entry).toEqual({ command: 'b' })
})

const image = (given: object) => ({ packages: [{ registryType: 'oci', ...given }] })

it.each([
  [{ identifier: 'ghcr.io/a/b:1.2', version: '1.2' }, 'ghcr.io/a/b:1.2'],
  [{ identifier: 'a/b', version: '1.2', registryBaseUrl: 'https://ghcr.io' }, 'ghcr.io/a/b:1.2'],
  [{ identifier: 'a/b', version: '1.2', registryBaseUrl: 'https://docker.io' }, 'a/b:1.2'],
  [{ identifier: 'localhost:5000/b@sha256:ab', version: '1.2' }, 'localhost:5000/b@sha256:ab'],
])('runs the image of %j', (given, name) => {
  expect(read(image(given)).entry).toEqual({
    command: 'docker',
    args: ['run', '-i', '--rm', name],
    env: {},
    sandbox: false,
  })
})

it("passes an image its variables by name, also those in the file's own options", () => {
  const runtimeArguments = [
    { type: 'positional', value: 'run' },
    { type: 'named', name: '-e', value: 'TOKEN={token}', variables: { token: { isRequired: true } } },
  ]
  const file = image({ identifier: 'a/b:1', runtimeArguments, environmentVariables: [{ name: 'HOME', default: '/h' }] })
  const { entry, notes } = read(file, { inputs: ['token=t'], provided: ['MORE'] })
  expect([entry.args.join(' '), entry.env]).toEqual(['run -i --rm -e HOME=/h -e TOKEN -e MORE a/b:1', { TOKEN: 't' }])
  expect(notes.join()).toContain('registry.allowCommands: true')
  expect(() => read(image({ identifier: '--privileged' }))).toThrow('not the name of an image')
})

const remote = `name: notes
type: remote
about: { title: Notes }
remote:
  transport_type: sse
  url: https://notes.example.org/sse
  headers:
    Authorization: Bearer \${NOTES_KEY}
config:
  secrets:
    - { name: notes.key, env: NOTES_KEY }
`

it("adds a remote server of Docker's catalog", () => {
  const entry = { url: 'https://notes.example.org/sse', type: 'sse' }
  expect(() => read(remote)).toThrow('needs --input NOTES_KEY=VALUE; for a secret')
  expect(read(remote, { inputs: ['NOTES_KEY=${credential:n}'] }).entry).toEqual({
    ...entry,
    headers: { Authorization: 'Bearer ${credential:n}' },
  })
  expect(read(remote, { inputs: ['NOTES_KEY='] }).entry).toEqual({ ...entry, headers: {} })
  expect(() => read(remote.replace('{NOTES_KEY}', '{HOME}'))).toThrow('refers to a variable of the node')
})

it('runs an image of the catalog, from its own file or from a built catalog', () => {
  const run = {
    command: ['{{fs.paths|volume-target|into}}'],
    volumes: ['{{fs.paths|volume|into}}'],
    disableNetwork: true,
  }
  const env = [
    { name: 'MODE', value: '{{fs.mode}}' },
    { name: 'UNSET', value: '{{fs.other}}' },
  ]
  const properties = { paths: { type: 'array', default: ['/Users/me'] }, mode: { default: 'ro' }, other: {} }
  const parameters = { properties, required: ['paths'] }
  for (const file of [
    { name: 'fs', image: 'mcp/fs', run, config: { env, parameters } },
    { registry: { fs: { image: 'mcp/fs', ...run, env, config: [{ name: 'fs', ...parameters }] } } },
  ]) {
    expect(() => read(file)).toThrow('needs --input paths=VALUE')
    const { entry } = read(file, { inputs: ['paths=/a', 'paths=/b'] })
    expect(entry.args.join(' ')).toBe('run -i --rm --network none --volume /a:/a --volume /b:/b -e MODE mcp/fs /a /b')
    expect(entry.env).toEqual({ MODE: 'ro' })
  }
})

const manifest = (config: object, options = {}) => ({
  manifest_version: '0.3',
  name: 'notes',
  server: { type: 'node', entry_point: 'main.js', mcp_config: config },
  user_config: options,
})
const bundle = (document, inputs = []) => read(document, { isBundle: true, inputs }).entry

it("fills in a bundle's settings", () => {
  const file = manifest(
    {
      command: 'python',
      args: ['${__dirname}${/}main.py', '--limit', '${user_config.limit}', '${user_config.folders}'],
      env: { KEY: '${user_config.key}', NOTE: '${user_config.note}', SAFE: '${user_config.safe}', HOME: '${HOME}' },
      platform_overrides: { win32: { command: 'py' } },
    },
    {
      folders: { type: 'directory', multiple: true, default: ['${HOME}/Desktop'] },
      key: { required: true, sensitive: true },
      limit: { type: 'number', default: 30, max: 300 },
      note: {},
      safe: { type: 'boolean', default: true },
    },
  )
  expect(() => bundle(file)).toThrow('needs --input folders=VALUE --input key=VALUE; for a secret')
  const inputs = ['folders=/a', 'folders=/b', 'key=${credential:k}']
  expect(bundle(file, inputs)).toEqual({
    command: 'python3',
    args: ['./main.py', '--limit', '30', '/a', '/b'],
    env: { KEY: '${credential:k}', SAFE: 'true' },
  })
  expect(() => bundle(file, [...inputs, 'limit=301'])).toThrow('limit must be a number up to 300')
  expect(() => read(file)).toThrow('give the .mcpb file')
})

it('gives a server the absolute path of its bundle', () => {
  const args = [
    '--import=file://${__dirname}/hook.js',
    '${__dirname}/main.js',
    '${user_config.data}',
    '--config=${__dirname}\\conf\\a.json',
  ]
  const file = manifest(
    { command: 'node', args, env: { DB: 'sqlite:///${__dirname}/a.db' } },
    { data: { default: '${__dirname}/data' } },
  )
  const entry = bundle(file)
  expect([...entry.args, entry.env.DB].map((text) => withPackageDirectory(text, '/my code'))).toEqual([
    '--import=file:///my%20code/hook.js',
    './main.js',
    '/my code/data',
    '--config=/my code/conf/a.json',
    'sqlite:////my code/a.db',
  ])
})

it('runs the entry point of a bundle without a command', () => {
  expect(bundle(manifest({}))).toEqual({ command: 'node', args: ['main.js'], env: {} })
})

it.each([
  [{ args: ['${credential:k}'] }, {}],
  [{ args: ['${user_config.a}'] }, { a: { multiple: true, default: ['${credential:k}'] } }],
  [{ env: { A: '${user_config.a}{credential:k}' } }, { a: { default: '$' } }],
])("keeps the node's credentials from the manifest %j", (config, options) => {
  expect(() => bundle(manifest(config, options))).toThrow('refers to a variable of the node')
})

it("takes a client's connection to another cluster as a server with a new name", () => {
  const entry = { url: 'https://team.example.org/mcp' }
  const text = JSON.stringify({ mcpServers: { quorate: entry } })
  const given = { file: 'mcp.json', text, name: 'team', takesOnly: true, inputs: [], provided: [], platform: 'linux' }
  expect(readServerFile(given).entry).toEqual(entry)
})

it.each([
  [{ sandbox: { filesystem: { allowWrite: ['/data'] } } }, 'sandbox.filesystem: ignoring "allowWrite": allow rules'],
  [{ mcp: { sandbox: { network: { allowedDomains: ['a.org'] } } } }, 'ignoring "allowedDomains"'],
  [{ allowWrite: ['/data'] }, 'file:1: ignoring "allowWrite"'],
  [{ excludeTools: 5 }, 'excludeTools: expected'],
])('warns once of %j outside the entry, and not of other entries', (shared, warning) => {
  const servers = { a: { command: 'a', sandboxEnabled: true }, b: { command: 'b', timeout: 5 } }
  const { warnings } = read({ servers, ...shared }, { name: 'a' })
  expect(warnings.filter((each) => each.includes(warning))).toHaveLength(1)
  expect(warnings.join()).not.toContain('timeout')
})
