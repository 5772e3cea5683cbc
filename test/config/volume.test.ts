import { expect, it } from 'vitest'
import { parseServerEntry } from '../../src/config/server-entry.ts'
import { levelNeededBy } from '../../src/model/key-levels.ts'
import { toPolicy } from '../../src/model/server-policy.ts'

const parse = (entry) => parseServerEntry('s', { command: 'x', ...entry }).server

it('gives a server with a volume one exclusive replica, and keeps references to the directory', () => {
  const link = { args: ['${QUORATE_VOLUME}/a'], env: { A: '${QUORATE_VOLUME}' }, cwd: '${QUORATE_VOLUME}' }
  const server = parse({ ...link, cwd: '${env:QUORATE_VOLUME}', volume: true })
  expect(server).toMatchObject({
    link,
    volume: { bytesMax: 256 * 2 ** 20 },
    placement: { replicas: 1, exclusive: true },
  })
  expect(levelNeededBy(server)).toEqual({ level: 3, keys: ['volume'] })
  expect(parse({ volume: { bytesMax: '1GiB' } }).volume).toEqual({ bytesMax: 2 ** 30 })
  expect(toPolicy(parse({ volume: false }))).not.toHaveProperty('volume')
})

it.each([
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
