import { execFileSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { buildSync } from 'esbuild'
import { expect, it, onTestFinished } from 'vitest'
import { scriptWrapper } from '../../src/std/code-cache.ts'

const script = (code: string): string => `${scriptWrapper.start}${code}${scriptWrapper.end}`

it('uses the cache of an earlier process, unless the cache is damaged or the bundle has changed', () => {
  const dir = mkdtempSync(path.join(tmpdir(), 'quorate-code-cache-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const [loader, bundle] = [path.join(dir, 'loader.cjs'), path.join(dir, 'bundle.cjs')]
  const source = path.resolve(import.meta.dirname, '../../src/std/code-cache.ts')
  buildSync({ entryPoints: [source], outfile: loader, format: 'cjs' })
  const program = `const m = require(process.argv[1]).loadWithCodeCache(process.argv[2]); m.saveCache(); m.exports + ' ' + m.isCached`
  const run = () => execFileSync(process.execPath, ['-p', program, loader, bundle], { encoding: 'utf8' }).trim()

  writeFileSync(bundle, script('module.exports = 1'))
  expect([run(), run()]).toEqual(['1 false', '1 true'])
  writeFileSync(bundle, script('module.exports = 2'))
  expect([run(), run()]).toEqual(['2 false', '2 true'])
  const cache = path.join(
    dir,
    readdirSync(dir).find((name) => name.includes(`.${process.platform}-${process.arch}.`)),
  )
  writeFileSync(cache, readFileSync(cache).fill(7, 80))
  expect([run(), run()]).toEqual(['2 false', '2 true'])
})
