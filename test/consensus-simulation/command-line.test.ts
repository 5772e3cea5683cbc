import { spawnSync } from 'node:child_process'
import { expect, it } from 'vitest'

it.each([
  ['--seeds abc', "option '--seeds <n>' argument 'abc' is invalid. Use a whole number from 1."],
  ['--plan missing.json', '--plan: cannot read a plan from missing.json'],
])('"simulate %s" is a mistake, and not a clean run', { timeout: 120_000 }, (line, message) => {
  const args = ['scripts/simulate.ts', ...line.split(' ')]
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  expect({ status, stderr }).toEqual({ status: 2, stderr: expect.stringContaining(`error: ${message}`) })
})
