/** Which changes of an upload need a new install. No installer runs. */
import fs from 'node:fs'
import { describe, expect, it } from 'vitest'
import { packDirectory } from '../../../../src/features/servers/packages/archive.ts'
import { changedRequirements } from '../../../../src/features/servers/packages/install/project/exported-requirements.ts'
import { openProject } from '../../../../src/features/servers/packages/install/project/project.ts'
import { readProjectCommand } from '../../../../src/model/server/project-command.ts'
import { realClock as clock } from '../../../../src/std/clock.ts'
import { sha256Hex } from '../../../../src/std/hash.ts'
import { directoryWith, type Files } from './archives.ts'

async function identityOf(line: string, files: Files, settings = {}): Promise<string> {
  const [program, ...args] = line.split(' ')
  const command = readProjectCommand({ command: program, args, cwd: null })
  const home = fs.realpathSync(directoryWith({ 'project/': '' }))
  const blobs = { stream: () => packDirectory(directoryWith(files), { clock }) }
  const source = { upload: { key: sha256Hex(JSON.stringify(files)) }, command }
  const workspace = { home, project: `${home}/project`, settings }
  return (await openProject(workspace, source, { blobs, clock, reserveBytes: 0 })).identity
}

const project = (more = '') => `[project]\nname = "app"\nversion = "1"\n${more}\n`
const builtBy = (backend: string, requires: string, more = '') =>
  project(`[build-system]\nrequires = [${requires}]\nbuild-backend = "${backend}"\n${more}`)
const hatch = (more = '') => builtBy('hatchling.build', '"hatchling"', more)
const script = (dependency: string, code = '') => `# /// script\n# dependencies = ["${dependency}"]\n# ///\n${code}`
const lock = (packages: object = {}) => JSON.stringify({ packages: { '': {}, ...packages } })
const npm = { 'package.json': '{"scripts":{"prepare":"tsc"}}', 'package-lock.json': lock() }

/** Each of `same` keeps the dependencies, and each of `other` needs an install. A name alone stands for new content. */
const cases: Record<string, { command: string; files: Files; same: (string | Files)[]; other: (string | Files)[] }> = {
  'a uv project': {
    command: 'uv run server.py',
    files: { 'pyproject.toml': project(), 'uv.lock': '' },
    same: ['server.py', 'README.md', 'tools/__init__.py', 'tests/fixture/pyproject.toml'],
    other: ['uv.lock', '.python-version', 'uv.toml', 'pyproject.toml', { 'server.py': script('six') }],
  },
  'a project in the folder of its script': {
    command: 'uv run srv/server.py',
    files: { 'pyproject.toml': project(), 'srv/pyproject.toml': project() },
    same: ['srv/server.py'],
    other: ['srv/uv.lock', 'srv/pyproject.toml'],
  },
  'a workspace with a template of a pyproject.toml': {
    command: 'uv run server.py',
    files: { 'pyproject.toml': project('[tool.uv.workspace]'), 'template/pyproject.toml': '{% if name %}' },
    same: ['server.py'],
    other: ['template/pyproject.toml'],
  },
  'a packaged project': {
    command: 'uv run app',
    files: { 'pyproject.toml': hatch(), 'src/app/__init__.py': '' },
    same: ['src/app/__init__.py', 'src/app/tools/__init__.py'],
    other: ['app/__init__.py', 'setup.py', 'hatch.toml'],
  },
  'a flat project of setuptools, which lists its modules': {
    command: 'uv run app',
    files: { 'pyproject.toml': builtBy('setuptools.build_meta', '"setuptools>=70"'), 'app.py': '' },
    same: ['app.py'],
    other: ['helper.py'],
  },
  ...Object.fromEntries(
    Object.entries({
      'a compiled project': builtBy('maturin', '"maturin"'),
      'a build with a plugin': builtBy('hatchling.build', '"hatchling", "hatch-vcs"'),
      'a build with a hook': hatch('[tool.hatch.build.hooks.custom]'),
      'a version from the code': project('dynamic = ["version"]'),
      'a dependency with a file URL': project('dependencies = ["lib @ file:///${PROJECT_ROOT}/lib"]'),
    }).map(([name, text]) => [
      name,
      { command: 'uv run app', files: { 'pyproject.toml': text }, same: [], other: ['a.c'] },
    ]),
  ),
  'local dependencies': {
    command: 'uv run server.py',
    files: {
      'pyproject.toml': project(`dependencies = ["tool @ git+https://me@example.org/tool@main"]
[tool.uv]\nfind-links = ["wheels"]
[tool.uv.sources]\ncopied = { path = "copied" }\nlive = { path = "live", editable = true }\nw = { path = "w.whl" }`),
      'copied/pyproject.toml': hatch('[tool.uv.sources]\ninner = { path = "../inner" }'),
      'copied/data': '-> ../shared.txt',
      'inner/pyproject.toml': hatch(),
      'live/pyproject.toml': hatch(),
      'wheels/a.whl': '',
      'shared.txt': '',
      'w.whl': '',
    },
    same: ['server.py', 'live/live.py'],
    other: ['copied/lib.py', 'inner/lib.py', 'shared.txt', 'live/pyproject.toml', 'wheels/b.whl', 'w.whl'],
  },
  'a member of a workspace': {
    command: 'uv run --directory apps/a a',
    files: {
      'pyproject.toml': '[tool.uv.workspace]\nmembers = ["apps/*"]\n',
      'apps/a/pyproject.toml': hatch(),
      'apps/b/pyproject.toml': hatch(),
    },
    same: ['apps/a/a.py', 'apps/b/b.py'],
    other: ['uv.lock', 'apps/b/pyproject.toml', 'apps/c/pyproject.toml'],
  },
  'a script with metadata': {
    command: 'uv run server.py',
    files: { 'server.py': script('six') },
    same: [{ 'server.py': script('six', 'print()') }, { 'server.py': script('six').replaceAll('\n', '\r\n') }],
    other: [{ 'server.py': script('idna') }, 'server.py.lock'],
  },
  'requirements.txt': {
    command: 'python server.py',
    files: {
      'requirements.txt': 'redis\n-r deps/base.txt # shared\n./vendor/a.whl\nlib @ ./lib\n--find-links=wheels\n',
      'deps/base.txt': '-c pins.txt\n',
      'redis/__init__.py': '',
      'vendor/a.whl': '',
      'lib/': '',
      'wheels/': '',
    },
    same: ['server.py', 'redis/__init__.py', 'vendor/notes.txt'],
    other: ['requirements.txt', 'deps/base.txt', 'deps/pins.txt', 'vendor/a.whl', 'lib/a.py', 'wheels/a.whl'],
  },
  'an npm project': {
    command: 'node build/index.js',
    files: npm,
    same: ['build/index.js', 'build/package.json', 'node_modules/a/index.js'],
    other: [{ 'package-lock.json': lock({ 'node_modules/a': {} }) }, { 'package.json': '{}' }, '.npmrc'],
  },
  'local npm packages': {
    command: 'node index.js',
    files: {
      ...npm,
      'package-lock.json': lock({ 'libs/a': {}, 'node_modules/b': { resolved: 'file:b.tgz' } }),
      'libs/a/package.json': '{}',
    },
    same: ['libs/a/index.js'],
    other: ['b.tgz', { 'libs/a/package.json': '{"version":"2"}' }],
  },
  'an npm project with an install script of its own': {
    command: 'node index.js',
    files: { ...npm, 'package.json': '{"scripts":{"postinstall":"patch-package"}}' },
    same: [],
    other: ['patches/a.patch'],
  },
}

describe('the identity of an install', () => {
  it.each(Object.entries(cases))('covers exactly what it reads of %s', async (_, { command, files, same, other }) => {
    const before = await identityOf(command, files)
    const keeps = async (change: string | Files) => {
      const changed = typeof change === 'string' ? { [change]: `${String(files[change] ?? '')}\n# changed\n` } : change
      return [change, (await identityOf(command, { ...files, ...changed })) === before]
    }
    for (const change of same) expect(await keeps(change)).toEqual([change, true])
    for (const change of other) expect(await keeps(change)).toEqual([change, false])
  })

  it('covers the options and the index, but neither the arguments of the server nor a password', async () => {
    const identity = (line: string, index = 'https://ci:one@a.test') =>
      identityOf(line, { 'pyproject.toml': project() }, { UV_DEFAULT_INDEX: index })
    const before = await identity('uv run app')
    expect([await identity('uv run other -v'), await identity('uv run app', 'https://ci:two@a.test')]).toEqual([
      before,
      before,
    ])
    for (const option of ['--no-dev', '--python=3.12', '--with=six', '--frozen', '--no-project'])
      expect(await identity(`uv run ${option} app`), option).not.toBe(before)
    expect(await identity('uv run app', 'https://b.test')).not.toBe(before)
  })

  it('does not need a local package that npm has only left in the lock file', async () => {
    const files = { ...npm, 'package-lock.json': lock({ '../removed': { extraneous: true } }) }
    expect(await identityOf('node a.js', files)).toEqual(expect.any(String))
  })

  it.each([
    ['python a.py', { 'a.py': '' }, 'no requirements.txt'],
    ['node a.js', { 'package.json': '{}' }, 'no package-lock.json'],
    [
      'node app/a.js',
      { 'app/package.json': '{}', 'pnpm-lock.yaml': '' },
      /"pnpm-lock.yaml"; run "pnpm install".*--no-install$/,
    ],
    ['npm start', { 'package.json': '{}', 'yarn.lock': '' }, '"yarn.lock"; run "yarn install"'],
    ['npm start', { 'package.json': '{"dependencies":{"a":"workspace:*"}}' }, 'upload the top of the workspace'],
    ['node a.js', { ...npm, 'package-lock.json': lock({ '../lib': {} }) }, '"../lib", which is outside the upload'],
    ['uv run a.py', { 'pyproject.toml': '\nsecret = ' }, '"pyproject.toml" is not valid TOML; see its line 2'],
    ['uv run --directory app a.py', { 'a.py': '' }, '"app", which the upload lacks'],
  ])('names what keeps %s from being installed: %#', async (line, files, cause) => {
    await expect(identityOf(line, files)).rejects.toThrow(cause)
  })
})

it.each([
  ['fewer files on a mirror', 'a==1 \\\n    --hash=x \\\n    --hash=y\n', 'a==1 \\\n    --hash=y\n    # via b\n', []],
  ['a mirror without hashes', 'a==1 ; os_name == "posix" \\\n    --hash=x\n', "a==1 ; os_name == 'posix'\n", []],
  ['another version', '-e .\na==1\nb==1\n', '-e .\na==2\nb==1\nc==1\n', ['a', 'c']],
  ['other files of the same version', 'a==1 --hash=x\n', 'a==1 --hash=y\n', ['a']],
])('compares two exports with %s', (_, before, after, changed) => {
  expect(changedRequirements(before, after)).toEqual(changed)
})
