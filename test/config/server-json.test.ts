import { expect, it } from 'vitest'
import { parseServerEntry } from '../../src/config/server-entry.ts'
import { entryFromServerJson, isServerJson } from '../../src/config/server-files/server-json.ts'
import { Settings } from '../../src/config/server-files/settings.ts'

const npm = { registryType: 'npm', identifier: '@acme/notes', version: '1.2.3', transport: { type: 'stdio' } }
const pypi = { registry_type: 'pypi', identifier: 'notes', environment_variables: [{ name: 'UNIT', default: 'c' }] }
const remote = { type: 'streamable-http', url: 'https://notes.example.org/mcp' }

function convert(file, { from, inputs = {}, provided = [] } = {}) {
  const document = { name: 'org.example/notes', version: '2.0.0', ...file }
  expect(isServerJson(document)).toBe(true)
  const { entry } = entryFromServerJson(document, new Settings('server.json', Object.entries(inputs), provided), {
    from,
    provided,
  })
  expect(parseServerEntry('notes', entry).warnings).toEqual([])
  return entry
}

it('prefers the remote, and pins the version of a package', () => {
  const file = { remotes: [{ type: 'sse', url: 'https://old.example.org' }, remote], packages: [pypi, npm] }
  expect(convert({ server: file })).toEqual({ url: remote.url, headers: {} })
  expect(convert(file, { from: 'npm' })).toEqual({ command: 'npx', args: ['-y', '@acme/notes@1.2.3'], env: {} })
  expect(convert(file, { from: 'pypi' })).toEqual({ command: 'uvx', args: ['notes@2.0.0'], env: { UNIT: 'c' } })
})

it('asks for every required input at once, and fills them in', () => {
  const packageArguments = [
    { type: 'positional', value: 'serve' },
    { type: 'named', name: '--port' },
    { type: 'named', name: '--read-only', format: 'boolean', default: 'true' },
    {
      type: 'named',
      name: '--db',
      value: '{host}/{name}',
      variables: { host: { isRequired: true }, name: { default: 'n' } },
    },
    { type: 'positional', valueHint: 'dir', isRequired: true },
  ]
  const environmentVariables = [{ name: 'KEY', isRequired: true, isSecret: true }, { name: 'OPTIONAL' }]
  const file = {
    packages: [{ ...npm, registryBaseUrl: 'https://npm.example.org', packageArguments, environmentVariables }],
  }
  expect(() => convert(file)).toThrow('needs --input host=VALUE --input dir=VALUE -e KEY=VALUE; for a secret')
  expect(() => convert(file, { inputs: { dri: 'x' } })).toThrow('no input "dri"; its inputs are port')
  expect(convert(file, { inputs: { host: 'h', dir: '/d' }, provided: ['KEY'] }).args.join(' ')).toBe(
    '-y --registry=https://npm.example.org @acme/notes@1.2.3 serve --read-only --db h/n /d',
  )
})

it.each([
  [{ packages: [{ ...npm, version: 'latest' }] }, 'not exact'],
  [{ packages: [{ ...npm, version: '^1.2.3' }] }, 'not exact'],
  [{ packages: [{ ...npm, identifier: '--call=x' }] }, 'not a package name'],
  [{ packages: [{ ...npm, registryType: 'nuget' }] }, 'only nuget over stdio'],
  [{ packages: [{ registryType: 'npm' }] }, 'packages.0.identifier'],
  [{ remotes: [{ ...remote, url: `${remote.url}?k=\${credential:k}` }] }, 'refers to a variable of the node'],
  [{ remotes: [{ ...remote, headers: [{ name: 'A', value: '${HOME}' }] }] }, "needs -H 'A: VALUE'"],
  [
    { remotes: [{ ...remote, headers: [{ name: 'A', value: '{a}{HOME}', variables: { a: { value: '$' } } }] }] },
    'needs -H',
  ],
])('refuses %j', (file, message) => {
  expect(() => convert(file)).toThrow(message)
})

const overHttp = (url, more = {}) => ({ packages: [{ ...npm, transport: { type: 'streamable-http', url }, ...more }] })
const portArgument = { packageArguments: [{ type: 'named', name: '--port', valueHint: 'http_port', default: '3001' }] }
const portVariable = { environmentVariables: [{ name: 'APP_PORT' }] }

it.each([
  [overHttp('http://localhost:8080/api/mcp'), {}, { port: 8080, path: '/api/mcp' }],
  [overHttp('http://0.0.0.0/'), {}, { port: 80, path: '/' }],
  [overHttp('http://127.0.0.1:{port}/sse', portArgument), {}, { port: 3001, path: '/sse' }],
  [overHttp('http://localhost:{--port}/mcp', portArgument), { port: '4000' }, { port: 4000, path: '/mcp' }],
  [overHttp('http://localhost:{http_port}/mcp', portArgument), {}, { port: 3001, path: '/mcp' }],
  [overHttp('http://localhost:{APP_PORT}/mcp', portVariable), { APP_PORT: '5000' }, { port: 5000, path: '/mcp' }],
])('takes the port and path of a package that speaks HTTP from %j', (file, inputs, listen) => {
  expect(convert(file, { inputs }).listen).toEqual(listen)
})

it.each([
  [overHttp('http://localhost:{APP_PORT}/mcp', portVariable), {}, 'needs --input APP_PORT=VALUE'],
  [overHttp('http://localhost:{APP_PORT}/mcp', portVariable), { provided: ['APP_PORT'] }, 'instead of -e'],
  [overHttp('http://localhost:{port}/mcp', portArgument), { inputs: { port: 'x' } }, 'correct the inputs'],
  [overHttp('https://notes.example.org/mcp'), {}, 'is not like http://localhost:PORT/PATH'],
  [overHttp('http://localhost:1/', { registryType: 'oci' }), {}, 'only oci over streamable-http'],
  [
    {
      packages: [
        { ...npm, transport: { type: 'sse', url: 'http://localhost:1', headers: [{ name: 'K', isRequired: true }] } },
      ],
    },
    {},
    'needs the header K',
  ],
])('refuses the HTTP package of %j', (file, options, message) => {
  expect(() => convert(file, options)).toThrow(message)
})

it('prefers stdio, says which of several packages it took, and takes another by its name', () => {
  const file = { packages: [...overHttp('http://localhost:1/', { identifier: 'web' }).packages, npm, pypi] }
  const { notes } = entryFromServerJson(file, new Settings('server.json', [], []), { provided: [] })
  expect(notes).toEqual(['using the npm entry @acme/notes of server.json; for another, give --from web or --from pypi'])
  expect(convert(file, { from: 'web' })).toMatchObject({ args: ['-y', 'web@1.2.3'], listen: { port: 1 } })
  expect(() => convert(file, { from: 'oci' })).toThrow('--from must be one of npm, web, pypi')
})

const named = (name, more = {}) => ({ type: 'named', name, ...more })
const positional = (value) => ({ type: 'positional', value })

/** `inputs` are like `a=1 a=2`. */
function commandOf(given, inputs = '') {
  const pairs = inputs.split(' ').flatMap((each) => (each === '' ? [] : [each.split('=')]))
  const document = { version: '2.0.0', packages: [given] }
  const { entry } = entryFromServerJson(document, new Settings('server.json', pairs, []), { provided: [] })
  return [entry.command, ...entry.args].join(' ')
}

const withArguments = (...packageArguments) => ({ ...npm, packageArguments })
const unsafe = named('--unsafe', { format: 'boolean' })
const mode = named('--mode', { choices: ['read', 'write'] })
const mount = named('--mount', {
  isRepeated: true,
  value: '{from}:{to}',
  variables: { from: { isRequired: true }, to: { default: '/data' } },
})

it.each([
  [unsafe, '', ''],
  [unsafe, 'unsafe=False', ''],
  [unsafe, 'unsafe=TRUE', ' --unsafe'],
  [{ ...unsafe, default: 'False' }, '', ''],
  [named('--safe', { value: '{on}', variables: { on: { format: 'boolean' } } }), 'on=True', ' --safe true'],
  [{ ...unsafe, default: '' }, '', ''],
  [named('--safe', { format: 'boolean', value: 'False', choices: ['True', 'False'] }), 'safe=True', ' --safe True'],
  [named('--safe', { format: 'boolean', value: '0' }), 'safe=1', ' --safe 1'],
  [mode, 'mode=read', ' --mode read'],
  [{ ...mode, choices: 'read or write' }, 'mode=read', ' --mode read'],
  [named('--stdio', { isRequired: true }), 'stdio=', ' --stdio'],
  [named('--dir', { isRepeated: true }), 'dir=/a dir=/b', ' --dir /a --dir /b'],
  [{ type: 'positional', valueHint: 'dir', isRepeated: true }, 'dir=/a dir=/b', ' /a /b'],
  [mount, 'from=/a from=/b', ' --mount /a:/data --mount /b:/data'],
  [mount, 'from=/a to=/x from=/b to=/y', ' --mount /a:/x --mount /b:/y'],
])('passes the argument %j with the inputs "%s" as "%s"', (argument, inputs, words) => {
  expect(commandOf(withArguments(argument), inputs)).toBe(`npx -y @acme/notes@1.2.3${words}`)
})

it.each([
  [unsafe, 'unsafe=no', 'unsafe must be true or false'],
  [unsafe, 'unsafe=0', 'unsafe must be true or false'],
  [unsafe, 'unsafe=${UNSAFE}', 'unsafe must be true or false'],
  [{ ...unsafe, default: 'no' }, '', 'unsafe must be true or false'],
  [{ ...unsafe, choices: ['yes', 'no'] }, 'unsafe=no', 'unsafe must be true or false'],
  [mode, 'mode=readonly', 'mode must be one of read, write'],
  [named('--m', { value: 'x-{mode}', variables: { mode } }), 'mode=all', 'mode must be one of read, write'],
  [mount, 'from=/a from=/b from=/c to=/x to=/y', 'from and to belong to one argument'],
])('refuses the argument %j with the inputs "%s"', (argument, inputs, message) => {
  expect(() => commandOf(withArguments(argument), inputs)).toThrow(message)
})

it.each([
  [npm, [named('-y', { isRequired: true })], 'npx -y @acme/notes@1.2.3'],
  [npm, [named('-y', { default: 'true' }), named('--quiet')], 'npx -y --quiet @acme/notes@1.2.3'],
  [npm, [named('-y', { value: '@acme/notes' })], 'npx -y @acme/notes@1.2.3'],
  [npm, ['npx', '-y', '@acme/notes@latest', '--read-only'].map(positional), 'npx -y @acme/notes@1.2.3 --read-only'],
  [npm, [named('-p', { value: '@acme/notes' }), positional('notes-mcp')], 'npx -y -p @acme/notes@1.2.3 notes-mcp'],
  [npm, [positional('--package=@acme/notes')], 'npx -y @acme/notes@1.2.3'],
  [npm, ['-p', '@acme/notes', '--', 'notes-mcp'].map(positional), 'npx -y -p @acme/notes@1.2.3 notes-mcp'],
  [npm, [named('--prefix', { value: '/opt' })], 'npx -y --prefix /opt @acme/notes@1.2.3'],
  [npm, [named('--force', { isRequired: false }), named('--port', { format: 'number' })], 'npx -y @acme/notes@1.2.3'],
  [
    pypi,
    [named('--managed-python'), named('--env-file', { value: '.env' })],
    'uvx --managed-python --env-file .env notes@2.0.0',
  ],
  [{ ...pypi, identifier: 'a-b' }, ['--from', 'a-b', 'a_b'].map(positional), 'uvx --from a-b@2.0.0 a_b'],
  [pypi, [named('--python', { value: '3.13' }), named('--with')], 'uvx --python 3.13 notes@2.0.0'],
  [pypi, [named('--from', { value: 'Notes[mcp]>=1' })], 'uvx notes[mcp]@2.0.0'],
  [pypi, ['--from', 'notes[mcp]', 'notes-mcp', 'serve'].map(positional), 'uvx --from notes[mcp]@2.0.0 notes-mcp serve'],
  [
    { ...pypi, packageArguments: [positional('notes-mcp')] },
    [positional('--from')],
    'uvx --from notes@2.0.0 notes-mcp',
  ],
  [
    { registryType: 'oci', identifier: 'a/b:1' },
    ['--rm', '--init'].map((name) => named(name, { isRequired: true })),
    'docker run -i --rm --init a/b:1',
  ],
])('starts the stated version with the runtime arguments of case %#', (given, runtimeArguments, command) => {
  expect(commandOf({ ...given, runtimeArguments })).toBe(command)
})

it.each([
  [named('--read-only'), '', '--read-only'],
  [named('--read-only', { format: 'boolean', default: true }), '', '--read-only'],
  [positional('--mode=read'), '', '--mode=read'],
  [positional('serve'), '', 'serve'],
  [named('--port', { format: 'number' }), 'port=80', '--port VALUE'],
  [named('--key', { value: '{key}', variables: { key: { isSecret: true } } }), 'key=s3cret', '--key VALUE'],
])('refuses the runtime argument %j, which npx would swallow', (argument, inputs, words) => {
  expect(() => commandOf({ ...npm, runtimeArguments: [argument] }, inputs)).toThrow(
    `run: quorate server add NAME -- npx -y @acme/notes@1.2.3 ${words}`,
  )
})

it('refuses to install something other than the stated package', () => {
  const runtimeArguments = [named('--from', { value: 'notes@git+https://example.org/notes' })]
  expect(() => commandOf({ ...pypi, runtimeArguments })).toThrow('--from installs something other than notes')
})

it('says that it does not check a hash', () => {
  const read = (given) =>
    entryFromServerJson({ packages: [given] }, new Settings('server.json', [], []), { provided: [] })
  expect(read({ ...npm, fileSha256: 'ab12' }).notes.at(-1)).toContain('fileSha256 is not checked')
  expect(() => read({ registryType: 'mcpb', identifier: 'https://example.org/a.mcpb', fileSha256: 'ab12' })).toThrow(
    'check that its SHA-256 is ab12',
  )
})
