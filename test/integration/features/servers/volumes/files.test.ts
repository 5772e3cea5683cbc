/** Which files a volume stores, and how it counts them. */
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { expect, it } from 'vitest'
import { exclusionOf } from '../../../../../src/features/servers/volumes/core/exclusions.ts'
import { chunkBytes, holeHash } from '../../../../../src/features/servers/volumes/core/image.ts'
import { chunkHash } from '../../../../../src/features/servers/volumes/layers.ts'
import { realPrograms } from '../../../../../src/mcp/upstream/real-programs.ts'
import { withVolume } from '../../../../../src/mcp/upstream/stdio/volume-link.ts'
import { MiB, result, setUp } from './volume-harness.ts'

const latin1 = (...parts) => Buffer.from(parts.join('/'), 'latin1')

it.runIf(process.platform === 'linux')('stores names as bytes', async () => {
  const { start, download, upload, root } = setUp()
  const server = await start()
  const written = await server.call(() => {
    fs.mkdirSync(latin1(server.dir, 'é'))
    fs.writeFileSync(latin1(server.dir, 'é', 'café'), 'raw')
    fs.symlinkSync(latin1('é', 'café'), server.file('link'))
    for (const name of ['é', '\uFFFD', '💾']) fs.writeFileSync(server.file(name), name)
  })
  expect(written).toBe(result)
  const namesIn = (dir) => fs.readdirSync(dir, 'latin1').sort()
  const expectSame = (dir) => {
    expect(namesIn(dir)).toEqual(namesIn(server.dir))
    for (const file of [latin1(dir, 'é', 'café'), path.join(dir, 'link')])
      expect(fs.readFileSync(file, 'utf8')).toBe('raw')
  }
  expectSame((await start(1)).dir)
  const exported = await buffer((await download()).parts)
  const unpacked = fs.mkdtempSync(path.join(root, 'unpacked'))
  execFileSync('tar', ['-x', '-C', unpacked], { input: exported })
  expectSame(unpacked)
  await upload(exported)
  expectSame((await start(2)).dir)
})

it('counts a sparse file by its data, also after a move, an export and an import', async () => {
  const { start, record, download, upload } = setUp()
  const server = await start(0, { bytesMax: MiB })
  const outcome = await server.call(() => {
    const file = fs.openSync(server.file('sparse'), 'w')
    fs.writeSync(file, 'data', 5 * MiB + 1)
    fs.ftruncateSync(file, 16 * MiB)
    fs.closeSync(file)
  })
  expect([outcome, record().bytes, chunkHash(Buffer.alloc(chunkBytes))]).toEqual([result, chunkBytes, holeHash])
  await upload(await buffer((await download()).parts), MiB)
  expect(record().bytes).toBe(chunkBytes)
  const moved = await start(1, { bytesMax: MiB })
  expect(fs.readFileSync(moved.file('sparse')).equals(fs.readFileSync(server.file('sparse')))).toBe(true)
  expect(fs.statSync(moved.file('sparse')).blocks * 512).toBeLessThan(MiB)
  expect(await moved.write('more', '1')).toBe(result)
})

it('neither stores nor counts excluded paths, and drops those that it had', async () => {
  const { start, moved } = setUp()
  const server = await start()
  await server.call(() => {
    fs.mkdirSync(server.file('cache'))
    for (const name of ['cache/old', 'kept']) fs.writeFileSync(server.file(name), '')
  })
  await server.end()
  await server.attach({ bytesMax: MiB, exclude: ['cache/**'] })
  expect(await server.write('cache/big', Buffer.alloc(2 * MiB, 1))).toBe(result)
  expect(Object.keys(await moved())).toEqual(['cache/', 'kept'])
})

it.each([
  ['cache/**', ['cache/a', 'cache/a/b'], ['cache', 'a/cache/b', 'cached/a']],
  ['cache/', ['cache', 'cache/a'], ['a/cache']],
  ['*.log', ['a.log', '.log', 'a.log/b'], ['d/a.log', 'alog', 'a.logs']],
  ['**/tmp-?', ['tmp-1', 'a/b/tmp-2/c'], ['tmp-12', 'a/xtmp-1']],
  ['**/*.json', ['a.json', 'a/.package/b.json'], ['.package/code.json', '.package/main/package.json']],
  ['.*', ['.cache/a', '.packages'], ['.package', '.package/main/index.js']],
  ['.package/main/*.log', ['.package/main/a.log'], ['.package/main/index.js']],
  ['**/*', ['a', 'b/c'], ['.sandbox-tmp', '.sandbox-tmp/a', '.package/a']],
  ['.sandbox-tmp/*.log', ['.sandbox-tmp/a.log', '.sandbox-tmp/hsperfdata_ada/7'], ['.sandbox-tmp/a', 'hsperfdata_ada']],
  ['a/**/*a*a*a*a*b', ['a/aaaab', 'a/x/y/aaaaab'], [`a/${'a'.repeat(255)}`]],
])('matches the pattern %s', (pattern, excluded, kept) => {
  expect([...excluded, ...kept].filter(exclusionOf([pattern]))).toEqual(excluded)
})

it("makes the volume the home, and leaves launchers' downloads where they were", async () => {
  const envOf = async (volume) => {
    const { promise, resolve } = Promise.withResolvers()
    withVolume(
      { name: 's', volume },
      { args: [], env: { UV_CACHE_DIR: '/own' } },
      () => ({ directory: '/v', attach: async () => ({}) }),
      (link) => (resolve(link), { open: () => ({}) }),
      { ...realPrograms(null), linkCache() {} },
    ).open({})
    return (await promise).env
  }
  expect(await envOf({})).toEqual({ QUORATE_VOLUME: '/v', UV_CACHE_DIR: '/own' })
  const npmCache = path.join(process.env['HOME'], '.npm')
  expect(await envOf({ home: true })).toMatchObject({ HOME: '/v', npm_config_cache: npmCache, UV_CACHE_DIR: '/own' })
})

it("starts a new volume with the files of the sandbox's home", async () => {
  const { boot, moved, root } = setUp()
  const home = path.join(root, 'home')
  fs.mkdirSync(path.join(home, '.npm'), { recursive: true })
  for (const name of ['notes', '.npm/package']) fs.writeFileSync(path.join(home, name), 'text')
  const server = await boot().attach({ home: true }, home)
  expect(Object.keys(await moved())).toEqual(['notes'])
  await server.end()
  fs.writeFileSync(path.join(home, 'later'), '')
  expect(fs.readdirSync((await boot().attach({ home: true }, home)).dir)).toEqual(['notes'])
})
