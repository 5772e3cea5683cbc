import { globSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { captures } from './markdown.ts'
import { releaseParts } from './release-parts.ts'
import { commandOf, filesOf, sourceOf, suiteOf, suites, testFiles } from './suites.ts'

const suitesOf = (command) => suites.filter((suite) => commandOf[suite] === command)
const inCi = [...suitesOf('npm test'), ...suitesOf('.ci/run')].flatMap(filesOf)
const script = sourceOf('.ci/run')
const ciParts = captures(script, /^parts=\((.*)\)$/gm)[0]?.split(' ')

describe('the suites', () => {
  it('take a new file by its folder', () => {
    expect(suiteOf('test/new-folder/new.test.ts')).toBe('unit')
    expect(suiteOf('test/e2e/cluster/new.test.ts')).toBe('e2e')
    expect(suiteOf('test/process/sandbox/new.test.ts')).toBe('unit')
  })

  it('each have tests', () => {
    expect(suites.filter((suite) => filesOf(suite).length === 0)).toEqual([])
  })

  it('miss no test because of its name or place', () => {
    const options = { cwd: path.join(import.meta.dirname, '..'), exclude: ['**/node_modules'] }
    const named = globSync('{src,scripts,test}/**/*.{test,spec}.{,c,m}[jt]s{,x}', options)
    expect(named.map((file) => file.replaceAll(path.sep, '/')).sort(), 'only test/**/*.test.ts runs').toEqual(testFiles)
  })

  it('of npm test are in its command', () => {
    const projects = captures(JSON.parse(sourceOf('package.json')).scripts.test, /--project=([a-z]+)(?: |$)/g)
    expect(projects).toEqual(suitesOf('npm test'))
  })

  it('of .ci/run are in its parts, and each part is a job of the workflow', () => {
    expect(captures(script, / test\/([\w-]+)\//g)).toEqual(suitesOf('.ci/run'))
    expect(captures(script, /^ {4}(\w+)\) /gm)).toEqual(ciParts)
    expect(captures(sourceOf('.github/workflows/ci.yml'), /part: \[(.*)\]/g)[0]?.split(', ')).toEqual(ciParts)
  })

  it('are all in the release check', () => {
    const ofCi = releaseParts.filter(({ command }) => command[1] === '.ci/run')
    expect(ofCi.flatMap(({ command }) => command.slice(2))).toEqual(ciParts)
    expect(releaseParts.map(({ name }) => name)).toEqual(expect.arrayContaining(suitesOf('npm run release:check')))
  })

  it('are in the table of the manual, each with its command', () => {
    const rows = sourceOf('docs/internals/testing.md').split('\n')
    const slow = suites.filter((suite) => commandOf[suite] !== 'npm test')
    const rowOf = (suite) => rows.find((row) => row.startsWith('|') && row.includes(`\`test/${suite}\``)) ?? ''
    expect(slow.filter((suite) => !rowOf(suite).includes(`\`${commandOf[suite]}\``))).toEqual([])
  })
})

describe('the table of guarantees', () => {
  /** The tests that run a command's checks at a smaller size. */
  const testsOfCommand: Record<string, string> = {
    'npm run simulate': 'test/consensus-simulation/simulation',
    'npm run partition -- --all': 'test/e2e/cluster/partition',
  }

  it('names a test of .ci/run for each guarantee', () => {
    const [tables = ''] = sourceOf('docs/reference/guarantees.md').split('## Without a quorum')
    const rows = captures(tables, /^\| (?!Guarantee |-)(.*)\|$/gm).map((row) =>
      row.split('|').map((cell) => cell.trim()),
    )
    const isInCi = (check: string): boolean => {
      const name = testsOfCommand[check] ?? check
      return inCi.some((file) => file.startsWith(`${name}/`) || file.startsWith(`${name}.`))
    }
    const without = rows.filter((cells) => !captures(cells.at(-1) ?? '', /`([^`]+)`/g).some(isInCi))
    expect(rows.length).toBeGreaterThan(20)
    expect(without.map(([guarantee]) => guarantee)).toEqual([])
  })
})
