/** Plays seeds in a process of their own, where a real timer or file request can be told from the test runner's. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { bundleSimulator, simulatorArguments, simulatorEnvironment } from '../../../scripts/lib/bundle-simulator.ts'

async function play(list: readonly number[]): Promise<{ failed: object[]; hashes: string[]; pairs: string[] }> {
  const args = simulatorArguments(await bundleSimulator('main.ts'), { list, json: true, 'keep-going': true })
  const options = { maxBuffer: 2 ** 28, env: simulatorEnvironment() }
  // A failed seed makes the exit code 1.
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args, options).catch((error) => error)
  const last = stdout.trim().split('\n').at(-1)
  if (!last.startsWith('{')) throw new Error(`the simulator has crashed: ${stderr}`)
  console.log(/^exemptions used: .*/m.exec(stdout)[0])
  return JSON.parse(last)
}

/** Declares the tests of these seeds. */
export function testSeeds(seeds: readonly number[], { replays = false } = {}): void {
  const timeout = 600_000 + 120_000 * seeds.length
  let played: ReturnType<typeof play> | undefined
  const outcome = () => (played ??= play(seeds))

  it(`keeps every promise in ${seeds.length} seeds`, { timeout }, async () => {
    expect((await outcome()).failed, 'replay: npm run simulate -- --cluster --seed N').toEqual([])
  })

  it.each(replays ? seeds.slice(-1) : [])(
    'replays seed %i exactly, whatever ran before it',
    { timeout },
    async (seed) => {
      const { hashes } = await outcome()
      expect((await play([seed])).hashes).toEqual(hashes.slice(-1))
    },
  )
}
