import { describe, expect, it } from 'vitest'
import { parseServerEntry } from '../../../src/config/server-entry.ts'
import { withKeptDefaults } from '../../../src/model/server/kept-defaults.ts'
import { readProjectCommand } from '../../../src/model/server/project-command.ts'
import { newServerDefaults, suitsDefaultInstall } from '../../../src/model/server/server-defaults.ts'

const upload = 'a'.repeat(64)
const facts = { authentication: false }

function entryOf(line: string, keys: object = {}) {
  const [command, ...args] = line.split(' ')
  return { command, args, cwd: null, package: { upload }, ...keys }
}

describe('the command of an upload', () => {
  it.each([
    ['uv run server.py --port 1', { script: 'server.py', project: '', args: ['--port', '1'] }],
    ['uv run weather', { script: null, program: 'weather' }],
    ['uv run python server.py', { script: null, program: 'python' }],
    ['uv run -m weather.main', { isModule: true, program: 'weather.main' }],
    ['uv run --script tool', { script: 'tool' }],
    [
      'uv --directory ${QUORATE_PACKAGE}/app run src/a.py',
      { directory: 'app', project: 'app/src', script: 'app/src/a.py' },
    ],
    ['uv run srv/a.py', { directory: '', project: 'srv' }],
    ['uv run --script srv/tool', { project: 'srv' }],
    ['uv run --project . srv/a.py', { project: '' }],
    ['uv run python srv/a.py', { project: '' }],
    ['uv run --project=app --frozen app/a.py', { directory: '', project: 'app', staleLock: 'use' }],
    ['uv run --with mcp[cli],six -p 3.12 mcp run a.py', { specs: ['mcp[cli]', 'six'], runtimeOption: '3.12' }],
    [
      'uv run --no-dev --extra pg -f wheels a.py',
      { selection: ['--no-dev', '--extra=pg'], options: ['--find-links=wheels'] },
    ],
    ['uv run --no-project --with-requirements r.txt a.py', { project: null, requirementFiles: ['r.txt'] }],
    ['python3.12 -u app/server.py', { form: 'python', project: 'app', runtimeOption: '3.12' }],
    ['node --import tsx app/src/index.ts', { installer: 'npm', project: 'app/src' }],
    ['node node_modules/memory/index.js', { project: '' }],
    ['npm --silent start', { installer: 'npm' }],
  ])('reads %s', (line, expected) => {
    expect(readProjectCommand(entryOf(line))).toMatchObject(expected)
  })

  it.each([
    ['uv run --no-sync a.py', 'the option --no-sync'],
    ['uv run --env-file=.env a.py', 'the option --env-file'],
    ['uv run /srv/a.py', 'inside the upload'],
    ['uv run --directory .. a.py', 'inside the upload'],
    ['uv run --index=https://${personal:key}@example.org a.py', 'personal credential'],
    ['uv run', 'a script or a program'],
    ['uv tool run a', 'as the command'],
    ['npx tsx a.ts', 'as the command'],
    ['.venv/bin/python a.py', 'as the command'],
  ])('refuses %s', (line, reason) => {
    expect(readProjectCommand(entryOf(line))).toContain(reason)
  })
})

describe('package.install', () => {
  const defaults = (entry: object) => newServerDefaults(entry, 'unknown', facts)
  const parse = (entry: object) => parseServerEntry('s', entry, { env: {}, allowEnv: [] }).server

  it("is advised, but is never among a node's defaults", () => {
    expect(defaults(entryOf('uv run a.py')).keys).not.toHaveProperty('package')
    expect(defaults(entryOf('uv run a.py')).notes.join()).toMatch(/runs uv on each node.*set package.install/)
  })

  it("is the CLI's default only for uv run", () => {
    expect(suitsDefaultInstall(entryOf('uv run a.py'))).toBe(true)
    for (const entry of [
      entryOf('python a.py'),
      entryOf('node a.js'),
      entryOf('uv run a.py', { package: { upload, install: false } }),
      entryOf('uv run a.py', { package: undefined }),
    ])
      expect(suitsDefaultInstall(entry)).toBe(false)
  })

  it.each([
    [entryOf('uv run --offline a.py'), '--offline'],
    [entryOf('uv run a.py', { env: { UV_PROJECT_ENVIRONMENT: 'env' } }), 'UV_PROJECT_ENVIRONMENT'],
    [entryOf('uv run a.py', { env: { UV_INDEX_ACME_PASSWORD: '${personal:key}' } }), 'UV_INDEX_ACME_PASSWORD'],
    [entryOf('uv run --python /opt/env/bin/python a.py'), 'its own packages'],
    [entryOf('uv run a.py', { env: { UV_PYTHON: '/opt/env' } }), 'its own packages'],
    [entryOf('uv run a.py', { env: { VIRTUAL_ENV: '/opt/env' } }), 'its own packages'],
    [entryOf('uv run a.py', { env: { NETRC: '/etc/netrc' } }), 'NETRC'],
    [entryOf('uv run ./start.sh'), 'a shell'],
    [entryOf('uv run bash start'), 'a shell'],
  ])('leaves a uv run that it does not understand as it is, and says why: %#', (entry, cause) => {
    expect(suitsDefaultInstall(entry)).toBe(false)
    expect(defaults(entry).notes.join()).toMatch(new RegExp(`runs uv on each node.*${cause}`))
  })

  it.each([
    ['keeps it', { upload, install: true }, {}, true],
    ['keeps its absence', { upload }, {}, undefined],
    ['may decline it', { upload, install: true }, { install: false }, false],
    ['gets none with its first upload', undefined, {}, undefined],
  ])('a replacement %s', (_, stored, given, install) => {
    const entry = entryOf('uv run a.py', { package: { upload: 'b'.repeat(64), ...given } })
    const replacement = { entry, stored: entryOf('uv run a.py', { package: stored }), state: undefined }
    expect(withKeptDefaults(replacement, facts).package).toEqual({ upload: 'b'.repeat(64), install })
  })

  it.each([
    ['uv run a.py', 'uv run --env-file=settings a.py', undefined],
    ['uv run a.py', 'python a.py', undefined],
    ['uv run a.py', 'uv run b.py', true],
    ['python a.py', 'python b.py', true],
    ['uv run ./a.sh', 'uv run ./b.sh', true],
  ])('after "%s", a replacement with "%s" has install: %s', (before, after, install) => {
    const stored = entryOf(before, { package: { upload, install: true } })
    const replacement = { entry: entryOf(after), stored, state: undefined }
    expect(withKeptDefaults(replacement, facts).package).toEqual({ upload, install })
  })

  it('changes nothing in an entry without it', () => {
    expect(
      Object.keys(parse(entryOf('node a.js', { package: { upload, install: false } })).package).toSorted(),
    ).toEqual(['installHosts', 'timeoutMs', 'upload'])
  })

  it.each([
    [entryOf('npx a', { package: { install: true } }), 'needs an upload'],
    [
      entryOf('python a.py', { package: { upload, install: true }, env: { PIP_INDEX_URL: 'x' } }),
      'name it UV_INDEX_URL',
    ],
    [entryOf('ruby a.rb', { package: { upload, install: true } }), 'as the command'],
  ])('is refused where nothing could be installed: %#', (entry, reason) => {
    expect(() => parse(entry)).toThrow(reason)
  })
})
