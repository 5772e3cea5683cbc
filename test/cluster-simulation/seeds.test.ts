/** Runs seeds of the whole cluster in processes of their own, where a real timer or file request can be told from the runner's. */
import { execFile } from 'node:child_process'
import { availableParallelism } from 'node:os'
import { describe, expect, it } from 'vitest'
import { bundleSimulator } from '../../scripts/lib/bundle-simulator.ts'
import { bySuite } from '../suite.ts'
import { uncovered } from './coverage.ts'

const bundle = await bundleSimulator('main.ts')

function simulate(options: object): Promise<{ failed: object[]; hashes: string[]; pairs: string[] }> {
  const program = `(await import(${JSON.stringify(bundle)})).main(${JSON.stringify({ ...options, json: true })})`
  return new Promise((resolve, reject) => {
    execFile(process.execPath, ['--input-type=module', '-e', program], { maxBuffer: 2 ** 28 }, (error, stdout) =>
      error === null ? resolve(JSON.parse(stdout.trim().split('\n').at(-1))) : reject(error),
    )
  })
}

describe('the simulated cluster', { timeout: bySuite(3_600_000, 86_400_000) }, () => {
  const count = bySuite(20, 3000)
  let hashes: string[]
  let pairs: string[]

  it(`keeps every promise in ${count} seeds`, async () => {
    const size = Math.ceil(count / Math.min(availableParallelism(), 10))
    const starts = Array.from({ length: Math.ceil(count / size) }, (_, index) => 1 + index * size)
    const parts = await Promise.all(starts.map((from) => simulate({ from, seeds: Math.min(size, count + 1 - from) })))
    hashes = parts.flatMap((part) => part.hashes)
    pairs = parts.flatMap((part) => part.pairs)
    expect(
      parts.flatMap(({ failed }) => failed),
      'replay: npm run simulate -- --cluster --seed N',
    ).toEqual([])
  })

  it('lets every option meet every event', { tags: ['soak'] }, () => {
    expect(uncovered(new Set(pairs))).toEqual([])
  })

  it('replays a seed exactly, whatever ran before it', async () => {
    expect((await simulate({ from: 3, seeds: 2 })).hashes).toEqual(hashes.slice(2, 4))
  })
})
