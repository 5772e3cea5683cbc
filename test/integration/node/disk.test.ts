import { realpathSync } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import { describe, expect, it } from 'vitest'
import { BlobFiles } from '../../../src/blobs/files.ts'
import { readMembership, writeMembership } from '../../../src/features/cluster/membership/joining/membership-file.ts'
import { AuditFiles } from '../../../src/features/security/audit/files.ts'
import { HeldSecrets } from '../../../src/features/cluster/secret-rotation/held-secrets.ts'
import { NoteFile } from '../../../src/features/servers/volumes/copy-note.ts'
import { realDisk } from '../../../src/node/disk.ts'
import { syncFolder, withFile } from '../../../src/std/os/files.ts'
import { diskConformance } from '../../port-conformance/disk.ts'
import { memoryDisk } from '../../doubles/memory-disk.ts'
import { archiveOf } from '../../doubles/memory-packages.ts'
import { directoryWith, tarOf } from '../../features/servers/packages/archives.ts'

const dataDir = '/data'

diskConformance('of the machine', () => ({
  dataDir: realpathSync(directoryWith()),
  mount: () => realDisk,
  archiveOf: (files) => tarOf(Object.entries(files).map(([path, text]) => ({ path, text }))),
}))

diskConformance('in memory', () => ({ dataDir, archiveOf, ...memoryDisk({ dataDir }) }))

/** Runs `write`, cuts the power, and returns the files of the next run. */
async function afterPowerCut(write, survives?) {
  const disk = memoryDisk({ dataDir })
  await write(disk.mount().files)
  disk.powerCut(survives)
  return disk.mount().files
}

describe('a disk in memory', () => {
  it('loses the content and the names that were not synced', async () => {
    const files = await afterPowerCut(async (before) => {
      const write = (name, isSynced) =>
        withFile(before.open(`/data/${name}`, 'w'), (file) => file.writeFile(name).then(() => isSynced && file.sync()))
      await Promise.all([write('whole', true), write('empty', false)])
      await syncFolder(before, dataDir)
      await write('nameless', true)
      await before.rm('/data/whole', { force: true })
    })
    const content = files.readdirSync(dataDir).map((name) => [name, String(files.readFileSync(`/data/${name}`))])
    expect(Object.fromEntries(content)).toEqual({ whole: 'whole', empty: '' })
  })

  it('is out of reach of a run that has ended, and empty after a wipe', async () => {
    const disk = memoryDisk({ dataDir })
    const { files } = disk.mount()
    files.writeFileSync('/data/kept', '')
    const late = files.writeFile('/data/late', '', { mode: 0o600 })
    disk.kill()
    expect(() => files.writeFileSync('/data/later', '')).toThrow('EIO')
    expect(await Promise.race([late, setImmediate('pending')])).toBe('pending')
    expect(disk.mount().files.readdirSync(dataDir)).toEqual(['kept'])
    disk.wipe()
    expect(disk.mount().files.readdirSync(dataDir)).toEqual([])
  })
})

describe('a power cut', () => {
  it('spares a blob, the membership and a rotated secret', async () => {
    const [first, second] = ['a'.repeat(44), 'b'.repeat(44)]
    let blob
    const writes = {
      blob: async (files) => (blob = await new BlobFiles(files, dataDir).add('group/', [Buffer.from('blob')])),
      membership: (files) => writeMembership(files, dataDir, { node: 'n1', joined: null }, { first: true }),
      secret: async (files) => (await HeldSecrets.load(files, dataDir, first)).replace({ secret: second }),
    }
    expect(String(await new BlobFiles(await afterPowerCut(writes.blob), dataDir).read(blob.key))).toBe('blob')
    expect(await readMembership(await afterPowerCut(writes.membership), dataDir)).toEqual({ node: 'n1', joined: null })
    expect((await HeldSecrets.load(await afterPowerCut(writes.secret), dataDir, first)).texts.secret).toBe(second)
  })

  it('spares the first audit record, and the count of unwritten ones', async () => {
    const open = (files) => new AuditFiles(files, '/data/audit')
    const audit = open(await afterPowerCut((files) => open(files).append({ seq: 0, hash: '0'.repeat(64) }, 'one\n')))
    expect((await audit.lines(await audit.list(), 'oldest-first').next()).value).toEqual(['one'])
    expect(await open(await afterPowerCut((files) => open(files).unwritten.save(3))).unwritten.read()).toBe(3)
  })

  it.each([true, false])("leaves a volume's note valid only if the directory was synced (%s)", async (isSynced) => {
    const note = { id: 1, sequence: 2, proposed: null, settings: { bytesMax: 3 } }
    const files = await afterPowerCut(
      (before) => new NoteFile(before, '/data/s').write(note, isSynced),
      () => true,
    )
    expect(new NoteFile(files, '/data/s').read()?.sequence).toBe(isSynced ? 2 : undefined)
  })
})
