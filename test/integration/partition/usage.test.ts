import { spawnSync } from 'node:child_process'
import { describe, expect, it } from 'vitest'

function run(line: string, env: object = {}) {
  const [script, ...args] = line.split(' ')
  const options = { encoding: 'utf8', env: { ...process.env, ...env } } as const
  return spawnSync(process.execPath, [`scripts/${script}.ts`, ...args], options)
}

describe('a script', { timeout: 120_000 }, () => {
  it.each(['partition', 'kill-leader', 'cluster', 'availability', 'mutants'])('%s has help', (name) => {
    expect(run(`${name} --help`)).toMatchObject({
      status: 0,
      stdout: expect.stringContaining(`Usage: npm run ${name}`),
    })
  })

  it.each([
    ['partition rink', 'there is no scenario "rink"'],
    ['partition ring --repeat 1.5', 'Use a whole number from 0.'],
    ['partition ring --repeat 0 --report ring.svg', '--report draws one run'],
    ['partition --all --report all.svg', '--report draws one run'],
    ['partition ring --report missing/ring.svg', 'a folder that exists'],
    ['cluster begin', 'start, stop, status'],
    ['availability --minutes 0.1', 'before its first fault'],
  ])('refuses "%s" before it starts a node', (line, message) => {
    expect(run(line)).toMatchObject({ status: 2, stderr: expect.stringContaining(message) })
  })

  it('only checks the scenarios with --repeat 0', () => {
    expect(run('partition --all --repeat 0')).toMatchObject({ status: 0, stdout: '' })
  })

  it('notices a flag that npm has taken', () => {
    const { status, stderr } = run('partition', { npm_lifecycle_event: 'partition', npm_config_live: 'true' })
    expect({ status, stderr }).toEqual({ status: 2, stderr: expect.stringContaining('npm took --live') })
  })
})
