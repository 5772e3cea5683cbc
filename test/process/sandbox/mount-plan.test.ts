import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { planMounts, type Mount } from '../../../src/process/sandbox/mount-plan.ts'
import { isWithin } from '../../../src/model/server/sandbox.ts'
import { seedOr } from '../../seeds.ts'

const empty = {
  grants: [],
  symlinks: [],
  hiddenDirectories: [],
  hiddenFiles: [],
  shieldedDirectories: [],
  readOnly: [],
}
const grant = (path: string, isWritable = false, origin = 'named') => ({ path, isWritable, origin }) as never
const plan = (view: object) => planMounts({ ...empty, ...view }).map(({ kind, path }) => `${kind} ${path}`)
/** The kernel shows the last mount that covers a path. */
const accessTo = (mounts: Mount[], path: string) => mounts.findLast((mount) => isWithin(path, mount.path))?.kind

it("hides the data directory under a named path, except for the server's own directories", () => {
  const grants = [grant('/srv', true), grant('/srv/node/data/home', true, 'own'), grant('/srv/node/data/raft')]
  expect(plan({ grants, hiddenDirectories: ['/srv/node/data', '/elsewhere'] })).toEqual([
    'write /srv',
    'write /srv/node',
    'hide-directory /srv/node/data',
    'write /srv/node/data/home',
  ])
})

it('hides the directory of a private file, unless the entry names that directory', () => {
  const view = { hiddenFiles: ['/srv/node/secret'], shieldedDirectories: ['/srv/node'] }
  expect(plan({ ...view, grants: [grant('/srv'), grant('/srv/node/notes')] })).toEqual([
    'read /srv',
    'hide-directory /srv/node',
    'read /srv/node/notes',
  ])
  expect(plan({ ...view, grants: [grant('/srv/node')] })).toEqual(['read /srv/node', 'hide-file /srv/node/secret'])
})

it('never shows a hidden path, writes a read-only one, or exceeds the grants', async () => {
  const path = fc.array(fc.constantFrom('a', 'b'), { minLength: 1, maxLength: 4 }).map((steps) => `/${steps.join('/')}`)
  const paths = fc.array(path, { maxLength: 2 })
  const grants = fc.array(fc.record({ path, isWritable: fc.boolean(), origin: fc.constantFrom('named', 'implied') }))
  const views = fc.record({ grants, hiddenDirectories: paths, shieldedDirectories: paths, readOnly: paths })
  const property = fc.property(views, path, (view, target) => {
    const access = accessTo(planMounts({ ...empty, ...view }), target)
    const isUnder = (parents: string[]) => parents.some((parent) => isWithin(target, parent))
    const granted = view.grants.filter((each) => isWithin(target, each.path))
    const mayRead = granted.length > 0 && !isUnder(view.hiddenDirectories)
    const mayWrite = mayRead && granted.some((each) => each.isWritable) && !isUnder(view.readOnly)
    expect([undefined, 'hide-directory', mayRead && 'read', mayWrite && 'write']).toContain(access)
  })
  await fc.assert(property, { seed: seedOr(34), numRuns: 2000 })
})
