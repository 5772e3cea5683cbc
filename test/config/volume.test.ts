import { expect, it } from 'vitest'
import { parseServerEntry } from '../../src/config/server-entry.ts'
import { toPolicy } from '../../src/model/server/server-policy.ts'
import { defaultVolume } from '../../src/model/server/server-defaults.ts'

const parse = (entry) => parseServerEntry('s', { command: 'x', ...entry }).server

it('gives a server with a volume one exclusive replica, and keeps references to the directory', () => {
  const link = { args: ['${QUORATE_VOLUME}/a'], env: { A: '${QUORATE_VOLUME}' }, cwd: '${QUORATE_VOLUME}' }
  const server = parse({ ...link, cwd: '${env:QUORATE_VOLUME}', volume: true })
  expect(server).toMatchObject({
    link,
    volume: { bytesMax: 256 * 2 ** 20 },
    placement: { replicas: 1, exclusive: true },
  })
  expect(parse({ volume: { bytesMax: '1GiB' } }).volume).toEqual({ bytesMax: 2 ** 30 })
  expect(toPolicy(parse({ volume: false }))).not.toHaveProperty('volume')
})

it('leaves a declined home and empty exclusions out of the definition', () => {
  expect(parse({ volume: { home: false, exclude: [] } }).volume).toStrictEqual({ bytesMax: 256 * 2 ** 20 })
})

it.each([
  [[{ command: 'x', args: ['a'] }], { home: true, exclude: ['.cache'] }],
  [[{ env: { A: '${env:QUORATE_VOLUME}/a' } }], {}],
  [[{}, { cwd: '${QUORATE_VOLUME}' }], {}],
  [[{ env: { HOME: '/srv' } }], {}],
])('gives %j the volume %j', (entries, volume) => {
  expect(defaultVolume(entries)).toEqual({ ...volume, bytesMax: '1GiB' })
})

it.each([
  [{ volume: { home: true }, env: { HOME: '/srv' } }, 'remove one of the two keys'],
  ...['/cache', '../a', '!keep', '*.{a,b}', 'a**', '~/.cache', ''].map((pattern) => [
    { volume: { exclude: [pattern] } },
    'volume.exclude',
  ]),
  [{ args: ['${QUORATE_VOLUME}'] }, 'add "volume: true"'],
  [{ volume: true, command: '${QUORATE_VOLUME}/x' }, 'only in the args, env and cwd'],
  [{ volume: true, command: null, url: 'http://127.0.0.1/mcp' }, 'needs a server with a command'],
  [{ volume: true, placement: { replicas: 2 } }, 'has one replica'],
  [{ volume: true, isolation: 'session' }, 'one process for all sessions'],
  [{ volume: '/srv/data' }, 'true, false or a map'],
  [{ volume: { bytesMax: 0 } }, 'volume'],
])('refuses %j', (entry, message) => {
  expect(() => parse(entry)).toThrow(message)
})
