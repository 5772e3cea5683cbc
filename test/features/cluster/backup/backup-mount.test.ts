import { existsSync, mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { BackupFolder } from '../../../../src/features/cluster/backup/backup-folder.ts'
import { BackupMount } from '../../../../src/features/cluster/backup/backup-mount.ts'

let root = ''
const at = (name: string) => path.join(root, name)
beforeEach(() => {
  root = realpathSync(mkdtempSync(path.join(tmpdir(), 'quorate-mounts-')))
  for (const name of ['var/data', 'mnt/nas']) mkdirSync(at(name), { recursive: true })
  symlinkSync(at('mnt/nas'), at('link'))
})
afterEach(() => rmSync(root, { recursive: true }))

/** Opens the folder as a node does that has these mounts, innermost first. */
function open(name: string, mounts: string[]) {
  const deviceOf = async (folder: string) => mounts.findIndex((each) => `${folder}/`.startsWith(`${at(each)}/`))
  const mount = new BackupMount(at(name), at('var/data'), deviceOf)
  return new BackupFolder({ dir: at(name), node: 'n1', mayCreate: true, mount }).newest('c1', 0)
}

it.each([
  ['mnt/nas', 'mnt/nas', []],
  ['mnt/nas/quorate/backups', 'mnt/nas', []],
  ['link/backups', 'mnt/nas', []],
  ['mnt/nas/backups', 'mnt/nas', ['mnt']],
  ['var/data/backups', 'var/data/backups', ['var']],
])('refuses %s while %s is not mounted', async (dir, mount, others) => {
  await open(dir, [mount, ...others])
  await expect(open(dir, others)).rejects.toThrow(`${at(mount)} is not mounted`)
  await open(dir, [mount, ...others])
})

it('creates no folder in place of the mount, until the user follows the advice', async () => {
  await open('mnt/nas/backups', ['mnt/nas'])
  rmSync(at('mnt/nas/backups'), { recursive: true })
  const { message } = await open('mnt/nas/backups', []).catch((error) => error)
  expect(existsSync(at('mnt/nas/backups'))).toBe(false)
  rmSync(/delete (.*) before the restart$/.exec(message)[1])
  await open('mnt/nas/backups', [])
  expect(existsSync(at('mnt/nas/backups'))).toBe(true)
})

it.each([
  ['the default folder', ['var/data/backups', []], ['var/data/backups', []]],
  ['a local folder', ['srv/backups', []], ['srv/backups', []]],
  ['a network disk', ['mnt/nas/b', ['mnt/nas']], ['mnt/nas/b', ['mnt/nas']]],
  ['a disk with a new device number', ['mnt/nas', ['mnt/nas']], ['mnt/nas', ['other', 'mnt/nas']]],
  ['a link to a network disk', ['link/b', ['mnt/nas']], ['link/b', ['mnt/nas']]],
  ['a disk that is added later', ['mnt/nas/b', []], ['mnt/nas/b', ['mnt/nas']]],
  ['a folder that gets a disk of its own', ['mnt/nas/b', ['mnt']], ['mnt/nas/b', ['mnt/nas', 'mnt']]],
  ['a change to a local folder', ['mnt/nas/b', ['mnt/nas']], ['srv/backups', []]],
  ['a change to another disk', ['mnt/nas/b', ['mnt/nas']], ['usb/b', ['usb']]],
  ['a data directory that leaves its own disk', ['var/data/backups', ['var/data']], ['var/data/backups', []]],
])('accepts %s', async (_, before, after) => {
  await open(...before)
  await expect(open(...after)).resolves.toBeUndefined()
})
