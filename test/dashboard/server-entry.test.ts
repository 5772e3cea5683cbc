import { describe, expect, it } from 'vitest'
import { patchOf } from '../../src/dashboard/core/merge-patch.ts'
import { entryOf, fieldsOf, type Fields } from '../../src/dashboard/core/server-entry.ts'

const edit = (before, typed: Partial<Fields>) =>
  entryOf(before, { ...fieldsOf(before), ...typed }, { isCommand: 'command' in { ...before, ...typed } })

describe('a new entry', () => {
  it('splits headers and variables at the first separator', () => {
    expect(edit({}, { url: ' u ', headers: 'A: b:c\r\n\r\n', 'placement.replicas': '2' })).toEqual({
      url: 'u',
      headers: { A: 'b:c' },
      placement: { replicas: 2 },
    })
    expect(edit({}, { command: 'c', args: 'a b\nc', env: 'K=a=b' })).toEqual({
      command: 'c',
      args: ['a b', 'c'],
      env: { K: 'a=b' },
    })
    expect(() => edit({}, { command: 'c', env: 'K' })).toThrow('expected NAME=VALUE')
  })

  it.each<[Partial<Fields>, object]>([
    [{ 'placement.replicas': ' All ' }, { placement: { replicas: null } }],
    [{ headers: 'A: left from the other kind' }, {}],
    [{ package: 'false', 'package.installHosts': 'a' }, { package: false }],
    [{ 'package.installHosts': 'a\nb' }, { package: { installHosts: ['a', 'b'] } }],
    [{ package: 'upload', 'package.upload': 'ab12' }, { package: { upload: 'ab12' } }],
    [
      { package: 'upload', 'package.upload': 'ab12', 'package.install': 'true' },
      { package: { upload: 'ab12', install: true } },
    ],
    [
      { package: 'upload', 'package.upload': 'ab12', 'package.install': 'false' },
      { package: { upload: 'ab12', install: false } },
    ],
    [{ 'sandbox.memory': '1024', 'sandbox.read': '/a' }, { sandbox: { memory: 1024, read: ['/a'] } }],
    [{ sandbox: 'false', 'sandbox.read': '/a' }, { sandbox: false }],
    [{ 'sandbox.network': 'host', 'sandbox.allowHosts': 'a' }, { sandbox: { network: 'host' } }],
  ])('has only the keys that %j asks for', (typed, keys) => {
    expect(edit({}, { command: 'c', ...typed })).toEqual({ command: 'c', ...keys })
  })

  it.each<[Partial<Fields>, unknown]>([
    [{}, { home: true }],
    [{ args: '${QUORATE_VOLUME}/db' }, true],
    [{ 'volume.home': 'false', 'volume.bytesMax': '1GiB' }, { bytesMax: '1GiB' }],
  ])('with a volume and %j has %j', (typed, volume) => {
    expect(edit({}, { command: 'c', volume: 'true', ...typed }).volume).toEqual(volume)
  })
})

describe('an edited entry', () => {
  const before = {
    command: 'c',
    args: [' spaces ', '', 'two\nlines'],
    env: { TOKEN: '[redacted]' },
    isolation: 'principal',
    timeoutMs: 5,
    placement: { replicas: 2, spread: 'zone' },
    sandbox: { denyRead: ['/a'], read: ['/b'] },
    package: { upload: 'ab12', timeoutMs: 9000 },
  }

  it.each<[Partial<Fields>, object]>([
    [{}, {}],
    [{ env: 'TOKEN=[redacted]\nA=1' }, { env: { A: '1' } }],
    [{ 'sandbox.read': '' }, { sandbox: { read: null } }],
    [{ sandbox: 'false' }, { sandbox: false }],
    [{ 'placement.replicas': 'all' }, { placement: { replicas: null } }],
    [{ 'package.upload': 'cd34' }, { package: { upload: 'cd34' } }],
    [{ package: 'true' }, { package: { upload: null } }],
    [{ package: 'false' }, { package: false }],
    [{ volume: 'true' }, { volume: { home: true }, isolation: null, placement: { replicas: 1 } }],
  ])('changes only what %j touches', (typed, patch) => {
    expect(patchOf(before, edit(before, typed))).toEqual(patch)
  })

  it("names a URL's certificates, and removes them whole", () => {
    const context = { isCommand: false }
    const plain = { url: 'https://a.test' }
    const secured = entryOf(plain, { ...fieldsOf(plain), 'tls.ca': 'corp' }, context)
    expect(secured).toEqual({ ...plain, tls: { ca: 'corp' } })
    expect(entryOf(secured, fieldsOf(plain), context)).toEqual(plain)
  })

  it('gives each user a volume, and then all users one', () => {
    const stored = { command: 'c', isolation: 'shared' }
    const apart = edit(stored, { volume: 'true', 'volume.per': 'principal', 'volume.totalBytesMax': '1GiB' })
    const limits = { exclude: ['.cache'], bytesMax: '1GiB' }
    const volume = { home: true, ...limits, per: 'principal', totalBytesMax: '1GiB' }
    expect(apart).toEqual({ command: 'c', volume, isolation: 'principal', lostState: 'notify' })
    expect(edit(apart, { args: 'a' })).toEqual({ ...apart, args: ['a'] })
    expect(edit(apart, { 'volume.per': '' })).toEqual({
      command: 'c',
      volume: { home: true, ...limits },
      placement: { replicas: 1 },
    })
  })

  it('leaves a volume where it is, and removes it whole', () => {
    const stored = { command: 'c', volume: { exclude: ['cache'] } }
    expect(edit(stored, { args: 'a' }).volume).toEqual(stored.volume)
    expect(edit(stored, { volume: '' })).toEqual({ command: 'c' })
  })
})
