import { mkdirSync, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { afterAll, expect, it, vi } from 'vitest'
import { describeRefusal } from '../../../src/model/server/refusal.ts'
import { fileNotes } from '../../../src/process/sandbox/file-notes.ts'
import { underRules } from '../../../src/process/sandbox/path-advice.ts'

const root = realpathSync(mkdtempSync('/tmp/quorate-paths-'))
mkdirSync(`${root}/work`)
afterAll(() => {
  vi.unstubAllEnvs()
  rmSync(root, { recursive: true })
})

it.each([
  ['/srv/a', ['/srv/'], /; an operator .* --read \/srv\/a"/],
  ['~/.aws', ['/home/ada'], /; an operator .* --read \/home\/ada\/.aws"/],
  ['/home/ada/.aws', ['~/.aws'], /; an operator .* --read '~\/.aws'"/],
  ['/data', ['/srv'], /; once it is under the nodes' registry.allowPaths, an operator/],
  ['/srv/node/key', ['/srv'], /^$/],
])('advises on %s under %j with %s', (target, allowPaths, advice) => {
  const rules = { allowPaths, concealed: ['/srv/node'], nodeHome: '/home/ada' }
  const refusals = underRules({ kind: 'read', target, isAllowable: true }, rules)
  expect(refusals.map((each) => describeRefusal(each, { name: 'a', isRegistered: true })).join()).toMatch(advice)
})

it.each([
  ['DIR/work', {}, [true]],
  ['DIR/work/new.db', {}, [true]],
  ['~/work', {}, [true]],
  ['DIR/work', { read: [`${root}/work/part`] }, [false]],
  ['/etc/absent.conf', {}, [false]],
  ['/tmp/absent-scratch', {}, []],
  ['~/new.db', {}, []],
  ['~/work', { hasOwnHome: true }, []],
  ['DIR/work', { denyRead: [`${root}/work`] }, []],
])(
  'takes the hidden argument %s as needed or not (%#)',
  (arg, { hasOwnHome = false, denyRead = [], read = [] }, expected) => {
    vi.stubEnv('HOME', root)
    const notes = fileNotes({ args: [arg.replace('DIR', root)], env: {} }, { denyRead, read, write: [] }, [], {
      privatePaths: [],
      hasOwnHome,
    })
    expect(notes.map(({ refusal }) => refusal.isNeeded)).toEqual(expected)
  },
)
