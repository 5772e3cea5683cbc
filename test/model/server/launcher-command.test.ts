import { expect, it } from 'vitest'
import { parseServerEntry } from '../../../src/config/server-entry.ts'
import { hasExactVersions, readLauncherCommand } from '../../../src/model/server/launcher-command.ts'
import { newServerDefaults } from '../../../src/model/server/server-defaults.ts'

const entryOf = (line: string) => ({ command: line.split(' ')[0], args: line.split(' ').slice(1) })
const read = (line: string) => readLauncherCommand(entryOf(line).command, entryOf(line).args)

it.each([
  ['npx -y @s/p --registry x -y', { specs: ['@s/p'], options: [], program: null, args: ['--registry', 'x', '-y'] }],
  ['/opt/bin/npx --yes --quiet -- p@next', { installer: 'npm', specs: ['p@next'], args: [] }],
  ['npx -p a --package=b run it', { specs: ['a', 'b'], program: 'run', args: ['it'] }],
  ['npx --registry http://r --@s:registry=http://s p', { options: ['--registry=http://r', '--@s:registry=http://s'] }],
  [
    'npx --node-options=--no-warnings --strict-ssl=false p',
    { runtimeOption: '--no-warnings', options: ['--strict-ssl=false'] },
  ],
  ['uvx p@latest --from x', { installer: 'uv', specs: ['p'], program: 'p', args: ['--from', 'x'] }],
  ['uvx a.b-c[x,y]@1.2', { specs: ['a.b-c[x,y]==1.2'], program: 'a.b-c' }],
  [
    'uvx --from git+https://h/r@v1 --with a>=1,<2,b run',
    { specs: ['git+https://h/r@v1', 'a>=1,<2', 'b'], program: 'run' },
  ],
  ['uv tool run -p 3.12 -i http://i p', { runtimeOption: '3.12', options: ['--index-url=http://i'], specs: ['p'] }],
  ['uvx --with p python3 -m p', { specs: ['p'], program: 'python', runtimeOption: null }],
  ['uvx --with p python@3.13 -m p', { specs: ['p'], program: 'python', runtimeOption: '3.13' }],
  ['uvx --from python313 --with p p', { specs: ['p'], program: 'p', runtimeOption: '3.13' }],
  ['uvx --from p python3 -m p', { specs: ['p'], program: 'python3', runtimeOption: null }],
  ['uvx --with p python -m p', { specs: ['p'], program: 'python', args: ['-m', 'p'] }],
])('reads %s', (line, expected) => {
  expect(read(line)).toMatchObject(expected)
})

it.each([
  ['node main.js', 'needs npx or uvx'],
  ['npx -y', 'needs the name of a package'],
  ['npx -c secret', 'the option -c of npx'],
  ['npx --constructor p', 'the option --constructor'],
  ['npx ./here', 'a relative path'],
  ['npx --registry ${personal:r} p', 'installed once for everybody'],
  ['uvx --env-file=.env p', 'the option --env-file of uvx'],
])('refuses %s as a package, and does not make it one by default', (line, message) => {
  expect(() => parseServerEntry('s', { ...entryOf(line), package: true })).toThrow(message)
  expect(newServerDefaults(entryOf(line), 'unknown', { authentication: false }).keys).not.toHaveProperty('package')
})

it.each([
  ['npx p@1.2.3', true],
  ['npx @s/p@1.2.3-rc.1', true],
  ['npx @s/p', false],
  ['npx p@1.2', false],
  ['npx p@^1.2.3', false],
  ['npx -p a@1.0.0 -p b run', false],
  ['uvx p@1.2', true],
  ['uvx p==1.*', false],
])('knows whether %s is pinned', (line, expected) => {
  expect(hasExactVersions(read(line))).toBe(expected)
})

it('writes the key only for a launcher, and not for code on the disk', () => {
  const written = (entry: object) => newServerDefaults(entry, 'unknown', { authentication: false }).keys['package']
  const npx = entryOf('npx -y p')
  expect([written(npx), written({ ...npx, cwd: '/srv' }), written(entryOf('npx /srv/p'))]).toEqual([
    true,
    undefined,
    undefined,
  ])
})

it('changes the recipe with what the install sees, but not with a token or an argument of the server', () => {
  const recipe = (line: string, env = {}) =>
    parseServerEntry('s', { ...entryOf(line), env, package: true }).server.package.recipe
  const base = recipe('npx p', { npm_config_registry: 'http://a:1@r' })
  expect(recipe('npx -y p --port 1', { npm_config_registry: 'http://a:2@r', NPM_TOKEN: 't', MODE: 'x' })).toBe(base)
  expect(recipe('npx p', { npm_config_registry: 'http://other' })).not.toBe(base)
  expect(recipe('npx p', { npm_config_registry: 'http://r', npm_config_script_shell: 'x' })).not.toBe(base)
})
