import { readdirSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it, vi } from 'vitest'
import { captures } from './markdown.ts'
import { allMutants } from './all-mutants.ts'
import { soakSample } from './soak-sample.ts'
import { releaseParts } from './release-parts.ts'
import { soakParts } from './soak-parts.ts'
import { shard } from './suite.ts'
import { ciSuites, filesOf, isAt, pathsOf, sourceOf, suiteOf, testFiles } from './tiers.ts'

const inCi = filesOf(ciSuites, false)

describe('the tiers', () => {
  it('put a new file in the suite of its folder, or in npm test', () => {
    expect(suiteOf('test/new-folder/new.test.ts')).toBe('quick')
    expect(suiteOf('test/e2e/cluster/new.test.ts')).toBe('e2e')
    expect(suiteOf('test/smoke/three-nodes.test.ts')).toBe('quick')
    expect(suiteOf('test/e2e/cluster/three-nodes-more.test.ts')).toBe('e2e')
  })

  it('list only paths that have tests', () => {
    const names = Object.values(pathsOf).flat()
    expect(names.filter((name) => !testFiles.some((file) => isAt(file, name)))).toEqual([])
  })

  it('miss no test because of its name or place', () => {
    const named = ['src', 'scripts', 'test'].flatMap((folder) =>
      readdirSync(path.join(import.meta.dirname, '..', folder), { recursive: true, encoding: 'utf8' })
        .map((file) => `${folder}/${file.replaceAll(path.sep, '/')}`)
        .filter((file) => /\.(?:test|spec)\.[cm]?[jt]sx?$/.test(file) && !file.includes('/node_modules/')),
    )
    expect(named.sort(), 'only test/**/*.test.ts runs').toEqual(testFiles)
  })

  it('run every file in one part of the soak suite, or in all shards of one', () => {
    const parts = soakParts.filter(({ shard: which = '1/1' }) => which.startsWith('1/'))
    expect(parts.flatMap(({ files }) => files).sort()).toEqual(testFiles)
  })

  it('name only existing files in the release check, because Vitest ignores others', () => {
    const named = releaseParts.flatMap(({ command }) => command.filter((word) => word.startsWith('test/')))
    expect(named).not.toEqual([])
    expect(named.filter((file) => !file.endsWith('/run.sh') && !testFiles.includes(file))).toEqual([])
  })

  it('give every soak file and mutant a chance to run in the release check', () => {
    const words = [...releaseParts, ...soakSample(1)].flatMap(({ command }) => command)
    const soakFiles = (files) => files.filter((file) => file.endsWith('.soak.test.ts')).sort()
    expect(soakFiles(words)).toEqual(soakFiles(testFiles))
    expect(words).toEqual(expect.arrayContaining(allMutants.map(({ name }) => name)))
    expect(soakSample(1)).toEqual(soakSample(1))
    expect(soakSample(2).slice(0, 10)).not.toEqual(soakSample(1).slice(0, 10))
  })

  it('have a part of .ci/run, and a job of the workflow, for each suite', () => {
    const script = sourceOf('.ci/run')
    const parts = captures(script, /^parts=\((.*)\)$/gm)[0]?.split(' ')
    expect(parts?.filter((part) => part !== 'check')).toEqual(ciSuites)
    expect(captures(script, /^ {4}(\w+)\) /gm)).toEqual(parts)
    expect(captures(sourceOf('.github/workflows/ci.yml'), /part: \[(.*)\]/g)[0]?.split(', ')).toEqual(parts)
  })

  it('split seeds into shards that hold each seed once', () => {
    const shards = ['1/3', '2/3', '3/3'].map((text) => {
      vi.stubEnv('QUORATE_SHARD', text)
      return shard([1, 2, 3, 4])
    })
    expect(shards).toEqual([[1, 4], [2], [3]])
    vi.stubEnv('QUORATE_SHARD', '4/3')
    expect(() => shard([1])).toThrow('must be like 2/5')
  })
})

describe('the table of guarantees', () => {
  /** The tests that run a command's checks at a smaller size. */
  const testsOfCommand: Record<string, string> = {
    'npm run simulate': 'consensus-simulation/simulation',
    'npm run partition -- --all': 'e2e/cluster/partition',
    'npm run test:sandbox': 'sandbox/confinement',
  }

  it('names a test of .ci/run for each guarantee', () => {
    const [tables = ''] = sourceOf('docs/reference/guarantees.md').split('## Without a quorum')
    const rows = captures(tables, /^\| (?!Guarantee |-)(.*)\|$/gm).map((row) =>
      row.split('|').map((cell) => cell.trim()),
    )
    const isInCi = (check: string): boolean =>
      inCi.some((file) => isAt(file, testsOfCommand[check] ?? check.replace('test/', '')))
    const without = rows.filter((cells) => !captures(cells.at(-1) ?? '', /`([^`]+)`/g).some(isInCi))
    expect(rows.length).toBeGreaterThan(20)
    expect(without.map(([guarantee]) => guarantee)).toEqual([])
  })
})
