import { expect, it } from 'vitest'
import {
  addressRefusals,
  browserRefusals,
  credentialRefusals,
  fileRefusals,
  pathNotes,
} from '../../../src/process/sandbox/failed-calls.ts'

const mounts = [
  { kind: 'read', path: '/srv/docs' },
  { kind: 'write', path: '/srv/work' },
] as const

it.each([
  ['/data/a.txt', "ENOENT: no such file or directory, open '/data/a.txt'", 'read /data'],
  ['/data/a.txt', 'Directory /data does not exist', 'read /data'],
  ['/srv/app', 'No project was detected in /srv/app.', 'read /srv/app'],
  ['/srv/docs/a.txt', "EROFS: read-only file system, open '/srv/docs/a.txt'", 'write /srv/docs'],
  ['a.txt', "Read-only file system: 'a.txt'", 'write null'],
  ['/srv/work/a.txt', "ENOENT: no such file or directory, open '/srv/work/a.txt'", undefined],
  ['/srv/work/a', 'File /srv/work/a is not writeable: Is a directory', undefined],
  ['/tmp/a.txt', "ENOENT: no such file or directory, open '/tmp/a.txt'", undefined],
  ['/v1/users', 'Error: 404 for /v1/users', undefined],
])('explains a call for %s that answers "%s" with %s', (file, answer, expected) => {
  const [refusal] = fileRefusals({ params: JSON.stringify({ file }), answer }, mounts, ['/srv'])
  expect(refusal && `${refusal.kind} ${refusal.target}`).toBe(expected)
})

it.each([
  ['/data/a.txt', 'Path does not exist', true],
  ['/tmp/report.pdf', "ENOENT: no such file or directory, open '/tmp/report.pdf'", true],
  ['/Users/ann/repo', 'Not a git repository', true],
  ['~/notes.md', 'The file was not found', true],
  ['C:\\Users\\ann\\a.xlsx', 'Invalid file path', true],
  ['file:///home/ann/a.pdf', 'Could not open file', true],
  ['/srv/docs/../secret', 'Path does not exist', true],
  ['/Users/ann/repo', '{"content":[{"text":"Error executing tool git_status: /Users/ann/repo"}]}', true],
  ['~/repo', '{"code":0,"message":"/home/sandbox/repo"}', true],
  ['/v1/users', '{"content":[{"text":"/v1/users returned 500"}]}', false],
  ['/srv/docs/a.txt', 'Path does not exist', false],
  ['https://example.org/a/b', 'The page does not exist', false],
  ['/v1/users', 'Error: 404 for /v1/users', false],
])('says where the server runs to a call for %s that answers "%s": %s', (file, answer, isTold) => {
  const note = { advice: expect.stringContaining("nor the caller's files"), isIntended: true }
  expect(pathNotes({ params: JSON.stringify({ file }), answer }, mounts)).toMatchObject(isTold ? [note] : [])
})

const failure = (answer: string) => ({ params: '{}', answer })

it("explains a browser that does not start, and a server's own check of addresses", () => {
  expect(browserRefusals(failure('Protocol error (Target.setDiscoverTargets): Target closed'))[0].advice).toContain(
    '--no-sandbox',
  )
  expect(browserRefusals(failure('Protocol error (Page.navigate): Target closed'))).toEqual([])
  expect(addressRefusals(failure('a.test resolves to 127.64.0.1, which is not a public address'))).toHaveLength(1)
})

it('names the directory of missing AWS credentials, unless the server has it', () => {
  const missing = failure('Unable to locate credentials')
  expect(credentialRefusals(missing, { read: [], write: [] })).toMatchObject([{ target: '~/.aws' }])
  expect(credentialRefusals(missing, { read: ['~/.aws'], write: [] })).toEqual([])
})
