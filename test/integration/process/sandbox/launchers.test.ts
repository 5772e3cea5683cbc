/**
 * What a launcher gets of the node's settings. npm is the real one. test/sandbox/site-settings.test.ts has the
 * real uv.
 */
import { mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { parse as parseToml } from 'smol-toml'
import { expect, it, onTestFinished } from 'vitest'
import { launcherNeeds } from '../../../../src/process/sandbox/launchers.ts'
import { siteSettingsOf, unconfinedNeeds } from '../../../../src/process/site/settings.ts'
import { toolOf } from '../../../../src/process/site/tools.ts'
import { realClock } from '../../../../src/std/clock.ts'

/** `HOME` in a file or a variable stands for the home's path. */
async function siteWith(command: string, files: Record<string, string>, entry, variables, sandbox) {
  const home = realpathSync(mkdtempSync(path.join(tmpdir(), 'quorate-site-')))
  onTestFinished(() => rmSync(home, { recursive: true }))
  const filled = (value) => JSON.parse(JSON.stringify(value).replaceAll(/\bHOME\b(?!":)/g, home))
  for (const [name, text] of Object.entries<string>(filled(files))) {
    mkdirSync(path.dirname(path.join(home, name)), { recursive: true })
    writeFileSync(path.join(home, name), text, { mode: 0o755 })
  }
  // Keeps this machine's own global and system files out.
  const apart = { npm_config_prefix: home, XDG_CONFIG_DIRS: `${home}/xdg` }
  mkdirSync(`${home}/xdg/uv`, { recursive: true })
  writeFileSync(`${home}/xdg/uv/uv.toml`, '', { flag: 'a' })
  const env = { PATH: command === 'npx' ? process.env['PATH'] : home, HOME: home, ...apart, ...filled(variables) }
  const launcher = filled({ link: { command, args: [], env: {}, ...entry }, server: { sandbox } })
  const tool = toolOf(command)
  const site = tool === null ? undefined : await siteSettingsOf(tool, { ...launcher, clock: realClock }, env)
  return { ...launcher, site, env, home }
}

async function needs(command: string, files: Record<string, string>, entry = {}, variables = {}, sandbox = {}) {
  const { link, server, site, env, home } = await siteWith(command, files, entry, variables, {
    write: [],
    network: 'proxy',
    ...sandbox,
  })
  return { ...launcherNeeds(link, site, env, server.sandbox), home }
}

const namedIn = (warnings: readonly string[]): string[] =>
  warnings.map((each) => /setting (.*?) does not apply/.exec(each)[1])

it('passes on the registries of .npmrc without credentials', async () => {
  const lines = [
    '; comment',
    'registry = "https://me:pass@npm.corp/"',
    '@a:registry=${A}',
    '//npm.corp/:_authToken=pass',
  ]
  const { env, nodeHosts, generated } = await needs(
    'npx',
    { '.npmrc': lines.join('\r\n') },
    {},
    { A: 'http://a.corp:4873' },
  )
  expect(nodeHosts.toSorted()).toEqual(['a.corp:4873', 'npm.corp:443'])
  expect(env).toMatchObject({
    npm_config_registry: 'https://npm.corp/',
    'npm_config_@a:registry': 'http://a.corp:4873',
  })
  expect(JSON.stringify([env, generated])).not.toContain('pass')
})

it.each([
  ['npx', '.npmrc', 'proxy=http://a.corp:1\nhttps-proxy=http://me:pass@proxy.corp:3128\nnoproxy=b.corp'],
  ['uvx', '.config/uv/uv.toml', 'https-proxy = "http://me:pass@proxy.corp:3128"'],
  ['pipx', '.config/pip/pip.conf', '[global]\nproxy = http://me:pass@proxy.corp:3128'],
])('finds the proxy of %s in %s, and keeps it from the server', async (command, file, text) => {
  const { proxy, env, generated } = await needs(command, { [file]: text })
  expect(proxy.https_proxy).toBe('http://me:pass@proxy.corp:3128')
  expect(JSON.stringify([env, generated])).not.toContain('proxy.corp')
})

it("keeps an entry's registry apart from the node's", async () => {
  const entry = { env: { NPM_CONFIG_REGISTRY: 'https://a.org' }, args: ['--registry', 'https://b.org'] }
  const found = await needs('npx', {}, entry)
  expect(found).toMatchObject({ nodeHosts: [], entryHosts: ['a.org:443', 'b.org:443'] })
  expect(found.env).not.toHaveProperty('npm_config_registry')
})

it("allows PyPI and its file host, or uv's configured indexes", async () => {
  expect((await needs('uvx', {})).nodeHosts).toEqual(['pypi.org:443', 'files.pythonhosted.org:443'])
  const toml =
    '[[index]]\nurl = "https://extra.corp/simple"\n[[index]]\nurl = "https://main.corp/simple"\ndefault = true'
  expect(await needs('uvx', { '.config/uv/uv.toml': toml })).toMatchObject({
    nodeHosts: ['extra.corp:443', 'main.corp:443'],
    generated: [{ text: expect.stringMatching(/extra\.corp[^]*main\.corp.*\ndefault = true/) }],
  })
})

it('allows no registry to other commands', async () => {
  expect(await needs('node', { '.npmrc': 'registry=https://npm.corp' })).toMatchObject({ nodeHosts: [], env: {} })
})

it('ignores a file that the server can write to, and the file that it names, and says so', async () => {
  const files = {
    'own/npmrc': 'registry=https://a.org/${VALUE}\nglobalconfig=HOME/private',
    private: 'hidden=text',
    'etc/npmrc': 'tag=stable',
  }
  const variables = { npm_config_userconfig: 'HOME/own/npmrc', VALUE: 'value' }
  const { home, warnings, ...found } = await needs('npx', files, {}, variables, { write: ['HOME/own'] })
  expect(JSON.stringify(found)).not.toMatch(/a\.org|hidden/)
  expect(found.generated[0].text).toContain('tag="stable"')
  expect(namedIn(warnings)).toEqual([`file ${home}/own/npmrc`])
})

it.each([
  ['the server can write to', { PATH: 'HOME/bin' }, {}, { write: ['HOME/bin'] }],
  ['a registered entry names', {}, { env: { PATH: 'HOME/bin' }, sandboxBounds: {} }, {}],
])('does not ask a uv that %s', async (_, variables, entry, sandbox) => {
  const files = { 'bin/uvx': '', 'bin/uv': '#!/bin/sh\nexit 1', '.config/uv/uv.toml': 'offline = true' }
  expect((await needs('uvx', files, entry, variables, sandbox)).generated[0].text).toContain('offline')
})

it('fails if the tool cannot read its settings, without quoting them', async () => {
  const files = { '.config/uv/uv.toml': 'index-url = https://me:hunter2@a.org' }
  const error = await needs('uvx', files).catch(String)
  expect(error).toMatch(/uv cannot read its settings/)
  expect(error).not.toContain('hunter2')
})

it('passes on unknown settings of npm, and names those that look like secrets', async () => {
  const lines = [
    'future[]=a',
    'future[]=b',
    'tiktoken_binary_host=https://me:hunter2@a.org',
    '//a.org/:_authToken=hunter2',
    'key=hunter2',
    'licence=${LICENCE_KEY}',
    'signed=https://a.org/x?sig=hunter2',
    'cache=HOME/cache',
    '@azure:registry=https://a.org/0f8fad5b-d9cb-469f-a165-70867728950e/',
  ]
  const variables = {
    LICENCE_KEY: 'hunter2-hunter2',
    npm_config_upload_token: 'hunter2',
    npm_config_package: 'quorate',
  }
  const { generated, env, warnings } = await needs('npx', { '.npmrc': lines.join('\n') }, {}, variables)
  expect(generated[0].text.trim().split('\n').toSorted()).toEqual([
    '@azure:registry="https://a.org/0f8fad5b-d9cb-469f-a165-70867728950e/"',
    'future[]="a"',
    'future[]="b"',
    'registry="https://registry.npmjs.org/"',
    'tiktoken_binary_host="https://a.org"',
  ])
  expect(JSON.stringify(env)).not.toContain('hunter2')
  expect(namedIn(warnings).toSorted()).toEqual(['licence', 'signed', 'upload-token'])
})

it("joins uv's files, and shows what they name without its passwords", async () => {
  const files = {
    '.config/uv/uv.toml':
      'find-links = ["../../wheels"]\nresolution = "lowest"\nexclude-newer-package = { pyjwt = "2024-01-01" }',
    'xdg/uv/uv.toml':
      'find-links = ["https://me:hunter2@a.org/"]\nresolution = "highest"\n[extra-build-variables.a]\nAPI_TOKEN = "hunter2"',
    'wheels/.keep': '',
    'pins/all.txt': '-c more.txt',
    'pins/more.txt': 'a @ https://me:hunter2@a.org/a.whl',
  }
  const variables = {
    UV_CONSTRAINT: 'HOME/pins/all.txt',
    UV_FUTURE: 'HOME',
    UV_INDEX_A_PASSWORD: 'hunter2',
    UV_CACHE_DIR: 'HOME/wheels',
  }
  const { home, generated, warnings, ...found } = await needs('uvx', files, {}, variables)
  expect(parseToml(generated[0].text)).toEqual({
    'find-links': [`${home}/wheels`, 'https://a.org/'],
    resolution: 'lowest',
    'exclude-newer-package': { pyjwt: '2024-01-01' },
  })
  expect(generated[1]).toMatchObject({ path: `${home}/pins/more.txt`, text: 'a @ https://a.org/a.whl' })
  expect(found.env).toEqual({ UV_CONSTRAINT: `${home}/pins/all.txt`, UV_FUTURE: home })
  expect(found.files).toEqual(['wheels', 'pins/all.txt', 'pins/more.txt'].map((name) => `${home}/${name}`))
  expect(found.nodeHosts).toContain('a.org:443')
  expect(namedIn(warnings)).toEqual(['extra-build-variables'])
})

it("gives a sandbox on the node's network the proxy, unless that has a password", async () => {
  const files = { '.npmrc': 'proxy=http://a.corp:1/\nhttps-proxy=http://me:hunter2@b.corp:1' }
  const { generated, warnings } = await needs('npx', files, {}, {}, { network: 'host' })
  expect([generated[0].text.match(/\w\.corp/g), namedIn(warnings)]).toEqual([['a.corp'], ['https-proxy']])
})

it("gives a launcher outside a sandbox what its files do not tell it, and keeps the entry's own variables", async () => {
  const files = { '.npmrc': 'tag=${TAG}\nregistry=https://me:${OWN}@a.org\nfund=false' }
  const variables = {
    TAG: 'stable',
    npm_config_os: 'aix',
    npm_config_cpu: 'arm',
    npm_config__auth: 'hunter2',
    npm_config_yes: 'true',
  }
  const own = { OWN: 'token', NPM_CONFIG_CPU: 'x64' }
  const { site, env, home, ...launcher } = await siteWith('npx', files, { env: own }, variables, null)
  expect(unconfinedNeeds(site, launcher, env)).toEqual({
    env: { npm_config_tag: 'stable', npm_config_os: 'aix', npm_config_prefix: home, ...own },
    warnings: [],
  })
})

const token = 'planted-in-a-path'

it("withholds a token in a registry's URL from every launcher, and keeps the registry's host", async () => {
  const lines = [
    'registry=https://npm.corp/${NPM_TOKEN}/team/',
    '@a:registry=https://a.corp/Zk3vQ9xLp2RtW7bN/',
    '@b:registry=https://b.corp/?token=short',
    '@c:registry=https://c.corp/MyCompanyFeed2024Prod/cu124torch2.5cxx11/',
    'mirror=https://a.corp/Zk3vQ9xLp2RtW7bN/bin',
  ]
  const variables = { NPM_TOKEN: token, JWT_ISSUER: 'https://c.corp' }
  const { site, env, ...launcher } = await siteWith('npx', { '.npmrc': lines.join('\n') }, {}, variables, null)
  const confined = launcherNeeds(launcher.link, site, env, { write: [], network: 'proxy' })
  const unconfined = unconfinedNeeds(site, launcher, env)
  for (const found of [confined, unconfined]) {
    expect(JSON.stringify(found)).not.toMatch(/planted|Zk3v|short|npmjs/)
    expect(found.env.npm_config_registry).toBe('https://npm.corp/withheld/team/')
  }
  expect(namedIn(confined.warnings).toSorted()).toEqual(['@a:registry', '@b:registry', 'mirror', 'registry'])
  expect(namedIn(unconfined.warnings)).toEqual(['registry'])
})

const index = `https://py.corp/${token}/simple`

it.each([
  ['uvx', {}, { UV_DEFAULT_INDEX: index }],
  ['uvx', {}, { UV_INDEX: `https://open.corp/simple team=${index}` }],
  ['uvx', { '.config/uv/uv.toml': `extra-index-url = ["${index}"]` }, {}],
  ['uvx', { '.config/uv/uv.toml': '[[index]]\nurl = "https://py.corp/Zk3vQ9xLp2RtW7bN/simple"' }, {}],
  ['uvx', {}, { UV_INDEX: 'https://py.corp/planted-0123456789/', GEMFURY: 'planted-0123456789' }],
  ['pipx', {}, { PIP_EXTRA_INDEX_URL: index }],
])('does not start %s without an index whose URL has a token (%#)', async (command, files, variables) => {
  const error = await needs(command, files, {}, { ...variables, INDEX_TOKEN: token }).catch(String)
  expect(error).toMatch(/has a token in its URL/)
  expect(error).not.toMatch(/planted|Zk3v/)
})

it('starts uvx if the entry replaces such an index, or if uvx would not search it', async () => {
  const toml = `index-url = "${index}"\n[[index]]\nname = "a"\nexplicit = true\nurl = "${index}"`
  const entry = { env: { UV_DEFAULT_INDEX: 'https://own.corp/simple' } }
  const found = await needs('uvx', { '.config/uv/uv.toml': toml }, entry, { INDEX_TOKEN: token, UV_INDEX_URL: index })
  expect(JSON.stringify(found)).not.toMatch(/planted|pypi\.org/)
})

it("follows uv's global pin of Python, and warns where a project's pin would lose to it", async () => {
  const files = { '.config/uv/.python-version': '# pinned\n3.11\n' }
  expect(await needs('uvx', files)).toMatchObject({ env: { UV_PYTHON: '3.11' }, warnings: [] })
  expect((await needs('uvx', files, {}, { UV_PYTHON: '3.12' })).env.UV_PYTHON).toBe('3.12')
  expect((await needs('uvx', files, {}, { UV_NO_CONFIG: '1' })).env).toEqual({})
  const { env, warnings } = await needs('uv', files, { args: ['run', 'server.py'] })
  expect([env, namedIn(warnings)]).toEqual([{}, ['.python-version']])
})

it.each([
  ['Node.js', { 'old/node': '#!/bin/sh\nexit 1' }],
  ['Node.js with its npm', { 'old/node': '#!/bin/sh\nexit 1', 'old/npm': '#!/bin/sh\necho "; cli configs"' }],
])(
  "reads the settings behind an old %s, without running the entry's programs or writing to the home",
  async (_, old) => {
    const own = Object.fromEntries(['node', 'npm', 'npx'].map((name) => [`new/${name}`, '#!/bin/sh\n: > HOME/ran']))
    const files = { ...old, ...own, 'etc/npmrc': 'tag=stable' }
    const entry = { command: 'HOME/new/npx', env: { PATH: 'HOME/new' }, sandboxBounds: {} }
    const { generated, home } = await needs('npx', files, entry, { PATH: `HOME/old:${process.env['PATH']}` })
    expect(generated[0].text).toContain('tag="stable"')
    expect(readdirSync(home).toSorted()).toEqual(['etc', 'new', 'old', 'xdg'])
  },
)
