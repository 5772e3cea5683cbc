import { expect, it } from 'vitest'
import { ownName } from '../../src/cli/own-name.ts'

it.each([
  ['/usr/local/bin/quorate', {}, 'quorate'],
  ['dist/cli/main.js', {}, 'node dist/cli/main.js'],
  ['node_modules/.bin/quorate', { npm_command: 'exec' }, 'npx quorate'],
  ['dist/cli/main.js', { npm_command: 'exec', npm_lifecycle_script: 'quorate' }, 'npx quorate'],
  ['dist/cli/main.js', { npm_lifecycle_event: 'start', npm_package_name: 'quorate' }, 'npx quorate'],
  ['dist/cli/main.js', { npm_command: 'exec', npm_lifecycle_script: 'vitest' }, 'node dist/cli/main.js'],
])('names %s with %j as %s', (script, env, name) => {
  expect(ownName(script, env)).toBe(name)
})
