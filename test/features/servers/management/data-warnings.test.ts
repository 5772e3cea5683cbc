import { expect, it } from 'vitest'
import { dataWarning } from '../../../../src/features/servers/management/data-warnings.ts'

function warningFor(policy, answer, update) {
  const entries = new Map([['s', { policy: { transport: 'stdio', placement: { where: {} }, ...policy }, update }]])
  const parts = {
    rpc: { request: async () => answer },
    registry: { entries },
    volumes: new Map(),
  }
  return dataWarning(parts, 's', 'n1')
}

it.each([
  ['beside its code', { package: true }, ['data']],
  ['elsewhere', {}, { files: ['/srv/data'], defaults: null }],
])('advises a volume for files %s only if the users share a process anyway', async (_, policy, answer) => {
  expect(await warningFor({ ...policy, isolation: 'shared' }, answer)).toContain('"quorate server update s --volume"')
  for (const isolation of ['principal', 'session']) {
    const warning = await warningFor({ ...policy, isolation }, answer)
    expect(warning).toContain('--user-volumes')
    expect(warning).not.toContain('--volume')
  }
})

it('advises no volume for files in a folder of sandbox.write', async () => {
  const warning = await warningFor({}, { files: ['/srv/out/a'], defaults: null, areInWriteFolders: true })
  expect(warning).toMatch(/stay on n1 when it moves \(\/srv\/out\/a\).*server update s --where node=n1$/)
  expect(warning).not.toContain('volume')
  const bound = { placement: { where: { node: 'n1' } } }
  expect(await warningFor(bound, { files: ['/srv/out/a'], defaults: null, areInWriteFolders: true })).toBeNull()
})

it("says that files in a sandbox's temporary directory are lost at a restart, and how to keep them", async () => {
  const answer = { files: ['/tmp/app/notes'], defaults: null, areTemporary: true }
  const tell = 'tell it to keep its data in ${QUORATE_VOLUME}'
  const warning = await warningFor({ sandbox: true, isolation: 'shared' }, answer)
  expect(warning).toContain('lost whenever it stops (/tmp/app/notes)')
  expect(warning).toContain(`"quorate server update s --volume", and ${tell}`)
  expect(await warningFor({ sandbox: true, volume: { home: true } }, answer)).toContain(`notes); ${tell}`)
})

it("calls no user's files left behind while the update that puts them in volumes runs", async () => {
  const before = { package: true, isolation: 'principal' }
  const after = { ...before, volume: { home: true, per: 'principal' } }
  const left = [{ owner: 'k1', directory: '/data/copy', isHome: false }]
  expect(await warningFor(after, left, { previous: { policy: before } })).toBeNull()
  expect(await warningFor(after, left, { previous: { policy: after } })).toContain('not in their volume')
  expect(await warningFor(after, left)).toContain('not in their volume')
})

it("gives one user's commands for no other user's files", async () => {
  const policy = { isolation: 'principal', volume: { home: true, per: 'principal' } }
  const left = ['k1', 'k2'].map((owner) => ({ owner, directory: `/data/${owner}`, isHome: true }))
  const warning = await warningFor(policy, left)
  expect(warning).toMatch(/in \/data\/k1; .* --user k1.*"quorate server show s" then names the next/)
  expect(warning).not.toContain('k2')
})

it('calls no files beside the code left behind while the update that puts them in a volume runs', async () => {
  const before = { package: true, isolation: 'shared' }
  const after = { ...before, volume: { home: true } }
  expect(await warningFor(after, ['notes.db'], { previous: { policy: before } })).toBeNull()
  expect(await warningFor(after, ['notes.db'], { previous: { policy: after } })).toContain('beside its code')
})
