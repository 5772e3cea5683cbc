import { readFileSync } from 'node:fs'
import { afterEach, expect, it, vi } from 'vitest'
import { launcherText } from '../../../scripts/lib/archive/launcher.ts'
import { childEnvironment } from '../../../src/process/child/environment.ts'
import { mallocVariables } from '../../../src/std/heap/malloc.ts'
import { isFlagGiven } from '../../../src/std/heap/v8-flags.ts'

afterEach(() => vi.unstubAllEnvs())

it.each(Object.entries(mallocVariables))(
  'sets %s in the archive, the unit and the image, and for no server',
  (name, value) => {
    expect(launcherText('x64')).toContain(`export ${name}="\${${name}:-${value}}"\n`)
    expect(readFileSync('examples/deploy/systemd/quorate.service', 'utf8')).toContain(
      `\nEnvironment=${name}=${value}\n`,
    )
    expect(readFileSync('examples/deploy/docker/Dockerfile', 'utf8')).toContain(`\nENV ${name}=${value}\n`)
    expect(childEnvironment({ [name]: value }, {})).toEqual({})
  },
)

it.each([
  ['--max-old-space-size=4096 --heap-growing-percent=50', true],
  ['--heap_growing_percent=50', true],
  ['--max-old-space-size=4096', false],
])("finds the operator's own flag in %s: %s", (options, isGiven) => {
  vi.stubEnv('NODE_OPTIONS', options)
  expect(isFlagGiven('heap-growing-percent')).toBe(isGiven)
})
