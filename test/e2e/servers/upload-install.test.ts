/** An uploaded Node.js project whose dependencies the cluster installs. python-projects.test.ts has Python. */
import { execFile } from 'node:child_process'
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { api, hostsOf } from '../server-api.ts'
import {
  cluster,
  env,
  hasSandbox,
  publishPart,
  quorate,
  registry,
  run,
  running,
  scratch,
  token,
  usePackageCluster,
} from './package-bed.ts'

usePackageCluster(() => ({ config: { registry: { allowCommands: hasSandbox ? 'sandboxed' : true } } }))

const project = path.join(scratch, 'tickets')
const source = readFileSync(path.resolve(import.meta.dirname, '../../fixtures/volume-server.mjs'), 'utf8')
const upload = ['tickets', '--upload', project, '--include', 'build']
const answer = () => run('tickets', 'return [version, part]')

function write(file: string, text: string): void {
  mkdirSync(path.dirname(path.join(scratch, file)), { recursive: true })
  writeFileSync(path.join(scratch, file), text)
}

const build = (version: number): void =>
  write(
    'tickets/build/index.mjs',
    `import part from 'part'\nObject.assign(globalThis, { version: ${version}, part })\n${source}`,
  )

async function lock(dependencies: object): Promise<void> {
  const scripts = { prepare: 'compiler' }
  const manifest = { scripts, dependencies, devDependencies: { compiler: '1.0.0' }, allowScripts: { native: true } }
  write('tickets/package.json', JSON.stringify(manifest))
  const args = ['install', '--package-lock-only', '--ignore-scripts', '--no-audit', '--prefer-online']
  await promisify(execFile)('npm', args, { cwd: project, env: { PATH: process.env.PATH, ...env, ACME_TOKEN: token } })
  // Most lock files name the public registry, whichever one the node uses.
  const text = readFileSync(`${project}/package-lock.json`, 'utf8')
  write('tickets/package-lock.json', text.replace(`${registry.url}part/`, 'https://registry.npmjs.org/part/'))
}

it('installs a project from its lock file, and explains a missing module', { timeout: 480_000 }, async () => {
  await expectInstallFromLockFile()
  await expectAdviceOnInstall()
})

/** The project is installed once from its lock file, and then changes, moves and rolls back without the registry. */
async function expectInstallFromLockFile() {
  const spy = `require('fs').writeFileSync('seen', JSON.stringify(process.env) + require('fs').readFileSync(process.env.INIT_CWD + '/.npmrc'))`
  registry.publish(
    { name: 'native', version: '1.0.0', hasInstallScript: true, scripts: { install: 'node spy.js' } },
    { 'spy.js': spy },
  )
  registry.publish({ name: 'compiler', version: '1.0.0' })
  registry.requests.length = 0
  write('tickets/.gitignore', 'build\n')
  build(1)
  await lock({ part: '^1', native: '^1' })
  write('tickets/.npmrc', `${registry.url.replace('http:', '')}:_authToken=\${ACME_TOKEN}\n`)
  write('tickets/node_modules/part/index.js', `module.exports = 'of the developer'`)
  publishPart('1.1.0')
  const entry = [
    '--volume',
    '-e',
    `ACME_TOKEN=${token}`,
    '-e',
    'DB_PASSWORD=of-the-server',
    '--set',
    'rollout.healthyMs=0',
  ]
  const added = await quorate('server', 'add', ...upload, '--install', ...entry, '--', 'node', 'build/index.mjs')
  expect(added).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('has its dependencies from package-lock.json'),
  })
  expect(added.stderr).not.toContain('warning')
  expect(await answer()).toEqual([1, '1.0.0'])
  expect(registry.requests.filter((each) => each.endsWith('.tgz')).toSorted()).toEqual([
    'native/-/1.0.0.tgz',
    'part/-/1.0.0.tgz',
  ])
  const seen = await run('tickets', `return fs.readFileSync('node_modules/native/seen', 'utf8')`)
  expect([seen.includes('npm_lifecycle_event'), seen.includes(token), seen.includes('of-the-server')]).toEqual([
    true,
    false,
    false,
  ])
  await run('tickets', `fs.writeFileSync('tickets.db', 'saved')`, { tool: 'write' })

  await registry.stop()
  build(2)
  expect(await quorate('server', 'update', ...upload)).toMatchObject({ code: 0 })
  expect(await answer()).toEqual([2, '1.0.0'])

  await registry.resume()
  build(3)
  await lock({ part: '^1.1', native: '^1' })
  await registry.stop()
  const failed = await quorate('server', 'update', ...upload)
  // npm words the reason in two ways, depending on whether the proxy's close or its reset arrives first.
  const cause = /npm error code ECONN[^]*failed to install.*request to \S+\/part\/\S+ failed, reason: /
  expect(failed).toMatchObject({ code: 1, stderr: expect.stringMatching(cause) })
  expect(await answer()).toEqual([2, '1.0.0'])

  await registry.resume()
  expect(await quorate('server', 'update', ...upload)).toMatchObject({ code: 0 })
  expect(await answer()).toEqual([3, '1.1.0'])

  await registry.stop()
  expect(await quorate('server', 'rollback', 'tickets')).toMatchObject({ code: 0 })
  const [host] = await hostsOf(running(), 'tickets')
  await cluster.node(host).kill('SIGKILL')
  expect(await answer()).toEqual([2, '1.0.0'])
  expect(await run('tickets', `return fs.readFileSync('tickets.db', 'utf8')`)).toBe('saved')
  await registry.resume()
}

/** Names --install if a module is missing, and a lock file that is out of date. */
async function expectAdviceOnInstall() {
  const added = await quorate(
    'server',
    'add',
    'plain',
    ...upload.slice(1),
    '--no-wait',
    '--',
    'node',
    'build/index.mjs',
  )
  expect(added.stderr).toMatch(/depends on "native", which node_modules lacks.*--install/)
  write('tickets/package.json', JSON.stringify({ dependencies: { part: '1.0.0' } }))
  const stale = await quorate('server', 'update', 'plain', ...upload.slice(1), '--install', '-e', `ACME_TOKEN=${token}`)
  expect(stale.stderr).toContain('package-lock.json does not match package.json')
  expect(stale.stderr).toMatch(/lock file's part@\S+ does not satisfy part@1\.0\.0/)
  const declined = await quorate('server', 'update', 'plain', '--no-install', '--no-wait')
  expect(declined.code).toBe(0)
  expect((await api(running(), 'GET /servers/plain')).body.definition.package).not.toHaveProperty('install')
}

it("keeps all that the project's own install script has generated", async () => {
  const scripts = { postinstall: 'mkdir client && echo {} > client/package.json', prepare: 'compiler' }
  write('generating/package.json', JSON.stringify({ scripts }))
  write('generating/package-lock.json', JSON.stringify({ lockfileVersion: 3, packages: { '': {} } }))
  write('generating/main.mjs', source)
  const args = ['generating', '--upload', `${scratch}/generating`, '--install', '--', 'node', 'main.mjs']
  expect(await quorate('server', 'add', ...args)).toMatchObject({ code: 0 })
  const read = `return ['package.json', 'client/package.json'].map((file) => JSON.parse(fs.readFileSync(file)))`
  expect(await run('generating', read)).toEqual([{ scripts }, {}])
})

// Without a sandbox, the install has the node's own token.
it.runIf(hasSandbox)('sends NPM_TOKEN only where an upload that names a registry refers to it', async () => {
  const manifest = { dependencies: { part: '1.0.0' } }
  const packages = { '': manifest, 'node_modules/part': { version: '1.0.0' } }
  write('scoped/package.json', JSON.stringify(manifest))
  write('scoped/package-lock.json', JSON.stringify({ lockfileVersion: 3, packages }))
  write('scoped/main.mjs', source)
  const scope = `@acme:registry=${registry.url}acme/\n`
  write('scoped/.npmrc', scope)
  const args = ['scoped', '--upload', `${scratch}/scoped`, '--install', '-e', `NPM_TOKEN=${token}`]
  const added = await quorate('server', 'add', ...args, '--', 'node', 'main.mjs')
  expect(added.stderr).toMatch(/E?401.*refer to it in the upload's \.npmrc/)
  write('scoped/.npmrc', `${scope}${registry.url.replace('http:', '')}:_authToken=\${NPM_TOKEN}\n`)
  expect(await quorate('server', 'update', ...args)).toMatchObject({ code: 0 })
})

it('installs from npm-shrinkwrap.json', async () => {
  write('wrapped/package.json', JSON.stringify({ dependencies: { part: '1.0.0' } }))
  write('wrapped/main.mjs', `import part from 'part'\nglobalThis.part = part\n${source}`)
  const cwd = `${scratch}/wrapped`
  await promisify(execFile)('npm', ['install', '--package-lock-only', '--no-audit'], {
    cwd,
    env: { PATH: process.env.PATH, ...env },
  })
  renameSync(`${cwd}/package-lock.json`, `${cwd}/npm-shrinkwrap.json`)
  const flags = ['--upload', cwd, '--install', '-e', `NPM_TOKEN=${token}`, '-e', 'export FOO="a b"']
  const added = await quorate('server', 'add', 'wrapped', ...flags, '--', 'node', 'main.mjs')
  expect(added).toMatchObject({ code: 0, stderr: expect.stringContaining('dependencies from npm-shrinkwrap.json') })
  expect(await run('wrapped', 'return [part, process.env.FOO]')).toEqual(['1.0.0', 'a b'])
})

it('advises a look at the name of a package that the registry lacks', async () => {
  const { stderr } = await quorate('server', 'add', 'typo', '-e', `NPM_TOKEN=${token}`, '--', 'npx', '-y', 'prat')
  expect(stderr).toMatch(/404.*check the package's name and version/)
  expect(stderr).not.toContain('--no-package')
})
