/** User volumes through the CLI, for a package that saves beside its code and gets them afterwards. */
import { expect, it } from 'vitest'
import { publish, scratch } from './package-bed.ts'
import { admin, killNodeOf, launcher, run, shown, succeeds, useTeamCluster, volumeOf } from './user-volume-bed.ts'

useTeamCluster(true)

const read = (who: string) => run(who, `return fs.existsSync(here + 'data') && fs.readFileSync(here + 'data', 'utf8')`)
const write = (who: string, text: string) => run(who, `fs.writeFileSync(here + 'data', '${text}')`)
const volume = (...args: string[]) => succeeds('server', 'volume', ...args)

it("a package's users get volumes, which the commands then manage", { timeout: 300_000 }, async () => {
  // Makes volumes of the users' files, which then survive their node.
  publish('notes', '1.0.0')
  await succeeds('server', 'add', 'notes', '--stateful', '--set', 'volume=false', ...launcher)
  for (const who of ['ada', 'bob']) await write(who, `of ${who}`)
  expect(await succeeds('server', 'show', 'notes')).toMatch(/beside its code .* stay on n\d .*--user-volumes/)
  expect(await succeeds('server', 'update', 'notes', '--user-volumes', '--yes')).toMatch(
    /starts with the files .* beside/,
  )
  await Promise.all(['ada', 'bob'].map(volumeOf))
  expect(await shown()).toMatchObject({
    definition: { volume: { home: true, per: 'principal' }, isolation: 'principal', lostState: 'notify' },
    warnings: [expect.stringContaining('without a sandbox')],
  })
  await killNodeOf('ada')
  expect([await read('ada'), await read('bob')]).toEqual(['of ada', 'of bob'])

  // Lists, exports, imports and deletes them.
  expect(await volume('list')).toMatch(/^notes\t.*\t8192 MiB\t.*\t2$/m)
  expect(await volume('list', '--user', '*')).toMatch(/^notes\tkey:ada\t.*\nnotes\tkey:bob\t/m)
  await volume('export', 'notes', `${scratch}/ada.tar`, '--user', 'ada')
  await volume('import', 'notes', `${scratch}/ada.tar`, '--user', 'bob')
  expect(await read('bob')).toBe('of ada')
  const unconfirmed = await admin('server', 'volume', 'delete', 'notes', '--user', 'ada')
  expect(unconfirmed.stderr).toMatch(/deletes the files of key:ada in server notes [^]*add --yes/)
  expect(await read('ada')).toBe('of ada')
  await volume('delete', 'notes', '--user', 'ada', '--yes')
  expect(await read('ada')).toBe(false)
  expect(await succeeds('key', 'revoke', 'ada')).toMatch(/keeps 1 volume \(notes\)/)
  await succeeds('person', 'remove', 'key:ada', '--yes')

  // Keeps them through a change of a limit, and through a change to one volume for all.
  // The update may bring a newer package, and the node that has just been killed cannot count its files.
  await succeeds('server', 'update', 'notes', '--yes', '--set', 'volume.totalBytesMax=1GiB')
  expect(await read('bob')).toBe('of ada')
  expect(await succeeds('server', 'update', 'notes', '--volume', '--yes')).toMatch(/does not use the volume of 1 user/)
  expect(await read('bob')).toBe(false)
  expect(await volume('delete', 'notes', '--user', '*', '--yes')).toContain('deleted 1 volume')
})
