import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'

const needed = JSON.parse(readFileSync('package.json', 'utf8')).engines.node.replace('>=', '')

function runAs(version: string, ...args: string[]) {
  const pretend = `data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '${version}' })`
  return spawnSync(process.execPath, ['--import', pretend, ...args], { encoding: 'utf8' })
}

it.each([
  ['24.99.0', 'src/cli/main.ts'],
  ['26.9.0', 'src/cli/main.ts'],
  ['26.9.0', 'scripts/prepare.mjs'],
])('tells Node.js %s in one line that it is too old for %s', (version, program) => {
  const stderr = `error: Quorate needs Node.js ${needed} or later, but ${process.execPath} is ${version}\n`
  expect(runAs(version, program)).toMatchObject({ status: 1, stderr })
})

it.each([`${needed}.0`, '27.0.0'])('accepts Node.js %s', (version) => {
  expect(runAs(version, 'src/library/check-node-version.ts')).toMatchObject({ status: 0, stderr: '' })
})

it('fails the import of the library on an older Node.js', () => {
  const { stdout } = runAs('24.0.0', '-e', `import('./src/library/fastmcp/modules.ts').catch(console.log)`)
  expect(stdout).toContain(`Error: Quorate needs Node.js ${needed} or later`)
})
