/** Uploads that lack a part of their project. Each test follows the advice of the refusal. */
import { execFileSync, spawnSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { scanForUpload, type Source } from '../../../src/cli/commands/servers/upload-directory.ts'
import { reviewUpload } from '../../../src/features/servers/packages/upload/review.ts'
import { scanDirectory } from '../../../src/features/servers/packages/archive.ts'
import { realClock } from '../../../src/std/clock.ts'
import { directoryWith, type Files } from '../../features/servers/packages/archives.ts'

const scan = (directory: string, line = 'node main.js', more: Partial<Source> & { cwd?: string } = {}) => {
  const [command, ...args] = line.split(' ')
  const source = { directory, include: [], entry: { command, args, cwd: more.cwd }, ...more }
  return scanForUpload(source, new AbortController().signal)
}
const refusalOf = (...args: Parameters<typeof scan>): Promise<string> =>
  scan(...args).then(
    () => '',
    (error) => error.message,
  )

const settings = { 'user.name': 'a', 'user.email': 'a@example.org', 'protocol.file.allow': 'always' }
const env = {
  ...process.env,
  GIT_CONFIG_GLOBAL: '/dev/null',
  GIT_CONFIG_SYSTEM: '/dev/null',
  GIT_CONFIG_PARAMETERS: Object.entries(settings)
    .map(([key, value]) => `'${key}=${value}'`)
    .join(' '),
}
const shell = (cwd: string, line: string) => execFileSync('sh', ['-c', line], { cwd, env, stdio: 'pipe' })
const follow = (refusal: string) => shell(process.cwd(), /run "(.*?)"/.exec(refusal)[1])

function repository(files: Files, steps = 'true'): string {
  const directory = directoryWith(files)
  shell(directory, `git init -q && ${steps} && git add -A && git commit -qm first`)
  return directory
}
function cloneOf(origin: string, flags = ''): string {
  const directory = directoryWith()
  shell(directory, `git clone -q ${flags} file://${origin} .`)
  return directory
}
const withSubmodule = (place: string, files: Files = {}, steps = 'true') =>
  repository(
    { 'app/main.js': '', ...files },
    `git submodule add -q ${repository({ 'a.js': '' })} '${place}' && ${steps}`,
  )

const pointer = `version https://git-lfs.github.com/spec/v1\noid sha256:${'a'.repeat(64)}\nsize 12345\n`
const lfs = (pattern: string) => `${pattern} filter=lfs diff=lfs merge=lfs -text\n`

describe.runIf(process.platform !== 'win32')('an incomplete checkout', () => {
  it.each([
    ['lib', ''],
    ['app/vendor/my lib', 'app'],
    ['lib', 'lib'],
  ])('is refused for the empty submodule %s in an upload of "%s"', async (place, folder) => {
    const directory = path.join(cloneOf(withSubmodule(place)), folder)
    const refusal = await refusalOf(directory)
    expect(refusal).toContain('lacks the files of a Git submodule')
    follow(refusal)
    expect((await scan(directory)).tree.entries.has(path.posix.relative(folder, `${place}/a.js`))).toBe(true)
  })

  it('is refused for an empty submodule of a submodule', async () => {
    const directory = cloneOf(repository({ 'main.js': '' }, `git submodule add -q ${withSubmodule('inner')} outer`))
    shell(directory, 'git submodule update --init')
    const refusal = await refusalOf(directory)
    expect(refusal).toContain('("outer/inner")')
    follow(refusal)
    expect(await refusalOf(directory)).toBe('')
  })

  it('is refused for a folder that was committed as a repository', async () => {
    const origin = repository({ 'main.js': '' }, `git clone -q ${repository({ 'a.js': '' })} lib`)
    expect(await refusalOf(origin)).toBe('')
    expect(await refusalOf(cloneOf(origin))).toContain('("lib"); commit its files')
  })

  it.each([
    ['*.bin', 'app/model.bin'],
    ['app/data/**', 'app/data/a/b'],
    ['app/my[[:space:]]model', 'app/my model'],
  ])('is refused for a pointer of Git LFS that matches %s', async (pattern, file) => {
    const directory = repository({ '.gitattributes': lfs(pattern), [file]: pointer })
    expect(await refusalOf(path.join(directory, 'app'))).toMatch(/files in Git LFS .* run "git .*lfs pull"/)
  })

  it.runIf(spawnSync('git', ['lfs', 'version']).status === 0)(
    'is complete after the commands for Git LFS',
    async () => {
      const files = { '.gitattributes': lfs('*.bin'), 'model.bin': 'weights' }
      const directory = cloneOf(repository(files, 'git lfs install --local'))
      follow(await refusalOf(directory))
      expect((await scan(directory)).tree.entries.get('model.bin')).toMatchObject({ bytes: 7 })
    },
  )

  it('is also found without a repository, as in a downloaded archive', async () => {
    const directory = cloneOf(withSubmodule('lib', { '.gitattributes': lfs('*.bin'), 'a.bin': pointer }))
    rmSync(path.join(directory, '.git'), { recursive: true })
    expect(await refusalOf(directory)).toMatch(/"a.bin".*"lib".*git clone --recurse-submodules/)
    const tree = await scanDirectory(directory, { clock: realClock })
    expect(await reviewUpload(directory, tree, [])).toEqual([expect.stringContaining('content of "a.bin", "lib"')])
  })

  it.each(
    Object.entries<() => string>({
      'a clone with its submodules': () => cloneOf(withSubmodule('lib'), '--recurse-submodules'),
      'a folder beside an empty submodule': () => path.join(cloneOf(withSubmodule('docs/theme')), 'app'),
      'a submodule with export-ignore': () =>
        cloneOf(withSubmodule('theme', { '.gitattributes': 'theme export-ignore' })),
      'a submodule below a folder with export-ignore': () =>
        cloneOf(withSubmodule('docs/theme', { '.gitattributes': '/docs/ export-ignore' })),
      'a submodule that is never updated': () =>
        cloneOf(withSubmodule('big', {}, 'git config -f .gitmodules submodule.big.update none')),
      'a submodule that was removed': () => cloneOf(withSubmodule('lib', {}, 'git rm -qf lib')),
      'an empty folder': () => repository({ 'main.js': '', 'data/': '' }),
      'a folder whose tracked files were deleted': () => {
        const directory = repository({ 'main.js': '', 'old/a.js': '' })
        rmSync(path.join(directory, 'old/a.js'))
        return directory
      },
      'a folder with only ignored files': () => repository({ '.gitignore': '*.log', 'logs/a.log': '' }),
      'a sparse checkout': () => cloneOf(repository({ 'main.js': '', 'docs/a.md': '' }), '--sparse'),
      'a small file of LFS with its content': () => repository({ '.gitattributes': lfs('*.bin'), 'a.bin': 'weights' }),
      'an empty file of LFS': () => repository({ '.gitattributes': lfs('*.bin'), 'a.bin': '' }),
      'a pointer as test data': () => repository({ '.gitattributes': lfs('*.bin'), 'test/pointer.txt': pointer }),
      'a pointer in a project without LFS': () => directoryWith({ 'a.bin': pointer }),
      'a pointer that a later line exempts': () =>
        repository({ '.gitattributes': `${lfs('*.bin')}test/*.bin -filter`, 'test/a.bin': pointer }),
      'a pointer that an inner file exempts': () =>
        repository({ '.gitattributes': lfs('*.bin'), 'test/.gitattributes': '*.bin !filter', 'test/a.bin': pointer }),
      'a pointer with export-ignore': () =>
        repository({ '.gitattributes': `${lfs('*.png')}docs/** export-ignore`, 'docs/a.png': pointer }),
      'a pointer beside the upload': () =>
        path.join(repository({ '.gitattributes': lfs('*.png'), 'a.png': pointer, 'app/a.js': '' }), 'app'),
      'a pointer that Git ignores': () =>
        repository({ '.gitattributes': lfs('*.bin'), '.gitignore': 'cache', 'cache/a.bin': pointer }),
      'a pointer in a dependency': () =>
        directoryWith({ 'node_modules/a/.gitattributes': lfs('*.png'), 'node_modules/a/a.png': pointer }),
    }),
  )('is not assumed for %s', async (_, make) => expect(await refusalOf(make())).toBe(''))
})

describe('a local dependency outside the upload', () => {
  const project = (source: string, needs = 'dependencies = ["common>=1"]') =>
    `[project]\nname = "app"\n${needs}\n[tool.uv.sources]\ncommon = ${source}\n`
  const sibling = '{ path = "../common" }'
  const inGroup = '[dependency-groups]\ndev = ["Common"]'
  const lock = (packages: object) => JSON.stringify({ packages: { '': {}, ...packages } })
  const monorepo = (files: Files) =>
    directoryWith({ 'common/pyproject.toml': '[project]\nname = "common"', 'app/main.py': '', ...files })

  it.each<[string, Files]>([
    ['uv run main.py', { 'app/pyproject.toml': project(sibling) }],
    ['uv run --frozen app', { 'app/pyproject.toml': project('{ path = "../common/", editable = true }') }],
    ['uv run app', { 'app/pyproject.toml': project(`[{ path = "../common", marker = "os_name == 'posix'" }]`) }],
    ['uv run --no-dev app', { 'app/pyproject.toml': project(sibling, inGroup) }],
    ['uv run app', { 'app/pyproject.toml': project('{ path = "../a.whl" }'), 'a.whl': '' }],
    [
      'uv run app',
      {
        'app/pyproject.toml': project('{ workspace = true }'),
        'pyproject.toml': '[tool.uv.workspace]\nmembers = ["*"]',
      },
    ],
    [
      'uv run main.py',
      { 'app/main.py': `# /// script\n# dependencies = ["common"]\n# [tool.uv.sources]\n# common = ${sibling}\n# ///` },
    ],
    ['uv run --with ../common main.py', {}],
    ['python main.py', { 'app/requirements.txt': 'httpx\n-e ../common[cli] # ours' }],
    ['python main.py', { 'app/requirements.txt': '-r ../base.txt', 'base.txt': 'httpx' }],
    ['node main.js', { 'app/package-lock.json': lock({ '../common': {} }) }],
    [
      'node main.js',
      { 'app/package-lock.json': lock({ 'node_modules/a': { resolved: 'file:../a.tgz' } }), 'a.tgz': '' },
    ],
  ])('is refused for "%s" (%#), and accepted in an upload of the parent', async (line, files) => {
    const top = monorepo(files)
    expect(await refusalOf(path.join(top, 'app'), line, { installs: true })).toContain(
      `; upload the folder that holds both: repeat the command with --upload ${top} --set cwd=app`,
    )
    expect(await refusalOf(top, line, { installs: true, cwd: 'app' })).toBe('')
  })

  it('names the folder that also holds what the dependency needs, with the keys of a file', async () => {
    const top = monorepo({
      'services/app/pyproject.toml': project('{ path = "../shared" }'),
      'services/app/build/a': '',
      'services/shared/pyproject.toml': project('{ path = "../../common" }'),
    })
    const source = { declaredAs: '../services/app', include: ['build'] }
    expect(await refusalOf(path.join(top, 'services/app'), 'uv run app', source)).toContain(
      'set package.upload to "..", package.include to ["services/app/build"], and cwd to "services/app"',
    )
  })

  it('says so if the dependency is not on this machine either', async () => {
    const top = monorepo({ 'app/pyproject.toml': project('{ path = "../absent" }') })
    expect(await refusalOf(path.join(top, 'app'), 'uv run app')).toContain('; put it there, and upload')
  })

  it.each<[string, string, Files, boolean?]>([
    ['a folder inside', 'uv run app', { 'app/pyproject.toml': project('{ path = "libs/common" }') }],
    ['a source in Git', 'uv run app', { 'app/pyproject.toml': project('{ git = "https://example.org/../a" }') }],
    ['a path on the nodes', 'uv run app', { 'app/pyproject.toml': project('{ path = "/opt/common" }') }],
    [
      'a source that nothing needs',
      'uv run app',
      { 'app/pyproject.toml': project(sibling, 'dependencies = ["commons"]') },
    ],
    ['--no-sources', 'uv run --no-sources app', { 'app/pyproject.toml': project(sibling) }],
    ['--no-project', 'uv run --no-project main.py', { 'app/pyproject.toml': project(sibling) }],
    ['--no-sync', 'uv run --no-sync app', { 'app/pyproject.toml': project(sibling) }, false],
    [
      'a group that is not installed',
      'uv run --frozen --no-dev app',
      { 'app/pyproject.toml': project(sibling, inGroup) },
    ],
    [
      'another project in the upload',
      'uv run main.py',
      { 'app/example/pyproject.toml': project('{ path = "../../common" }') },
    ],
    [
      'a script with its own dependencies',
      'uv run main.py',
      { 'app/pyproject.toml': project(sibling), 'app/main.py': '# /// script\n# dependencies = []\n# ///' },
    ],
    [
      'the top of a workspace',
      'uv run app',
      { 'app/pyproject.toml': `${project('{ workspace = true }')}[tool.uv.workspace]` },
    ],
    ['a comment', 'python main.py', { 'app/requirements.txt': '# -e ../common\nhttpx' }],
    ['a requirement for macOS', 'python main.py', { 'app/requirements.txt': '../common; sys_platform == "darwin"' }],
    ['Python without an install', 'python main.py', { 'app/requirements.txt': '-e ../common' }, false],
    ['a bundle', 'node main.js', { 'app/package-lock.json': lock({ '../common': {} }) }, false],
    ['a tool for development', 'node main.js', { 'app/package-lock.json': lock({ '../common': { dev: true } }) }],
    ['a removed package', 'node main.js', { 'app/package-lock.json': lock({ '../common': { extraneous: true } }) }],
  ])('is not assumed for %s', async (_, line, files, installs = true) =>
    expect(await refusalOf(path.join(monorepo(files), 'app'), line, { installs })).toBe(''),
  )
})
