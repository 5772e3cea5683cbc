/** A site's settings of uv. test/sandbox/site-settings.test.ts has those of npm. */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { buildWheel } from '../published/launcher-packages.ts'
import { expectSame, pathToken, registry, root, serve, ways, withFiles } from '../sandbox/site-bed.ts'

describe('uv', () => {
  function publish(name: string): string[] {
    for (const [version, report] of Object.entries({ '1.0': 'old', '2.0': 'new' })) {
      const file = buildWheel(`${root}/wheels`, name, version, `'${report}'`)
      registry.publishFile(path.basename(file), readFileSync(file))
    }
    return ['uvx', name]
  }
  const index = () => ({ 'home/.config/uv/uv.toml': `[[index]]\nurl = "${registry.indexUrl}"\ndefault = true` })

  it("follows the system's file beside the user's", async () => {
    withFiles({ ...index(), 'xdg/uv/uv.toml': 'resolution = "lowest"' })
    await expectSame(publish('lowest'), 'old')
  })

  it('follows UV_CONSTRAINT, and the file that its file includes', async () => {
    withFiles(index())
    await expectSame(publish('pinned'), 'old')
  })

  it('asks no other index in a sandbox if one has a token in its path', async () => {
    withFiles({ ...index(), 'xdg/uv/uv.toml': `[[index]]\nurl = "${registry.url}${pathToken}/simple"` })
    const words = publish('private')
    for (const isPackage of [true, false])
      expect((await serve(words, { sandbox: true, package: isPackage })).report).toContain('has a token in its URL')
    expect(registry.requests.filter((each) => each.includes('private'))).toEqual([])
  })

  it("follows the user's global pin of Python", async () => {
    withFiles({ ...index(), 'home/.config/uv/.python-version': '3.99' })
    const words = publish('future')
    for (const way of ways) expect((await serve(words, way)).report).toContain('3.99')
  })

  it('installs from a folder of wheels alone', async () => {
    withFiles({ 'xdg/uv/uv.toml': 'no-index = true\nfind-links = ["../../wheels"]' })
    await expectSame(publish('offline'), 'new')
  })
})
