import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { fromPlainError, toPlainError } from '../../../../../src/cluster/consensus/thread-messages.ts'
import { RefusedFile } from '../../../../../src/features/cluster/membership/joining/refused-file.ts'
import {
  emptyBesideError,
  withProofOfCopy,
} from '../../../../../src/features/cluster/membership/joining/second-process.ts'
import { OperatingError } from '../../../../../src/model/operating-error.ts'
import { realFiles } from '../../../../../src/std/os/files.ts'

let dataDir = ''
let logged: string[] = []
beforeEach(() => {
  dataDir = mkdtempSync(path.join(tmpdir(), 'quorate-refused-'))
  logged = []
})
afterEach(() => rmSync(dataDir, { recursive: true }))

function fileOf({ statefulSet = null, files = realFiles } = {}) {
  const log = { error: (event: string) => logged.push(event) }
  return new RefusedFile({ node: { dataDir }, cluster: { statefulSet } } as never, files, log as never)
}

const diverged = new OperatingError('history-diverged', 'the leader lacks entry 7')
const duplicate = new OperatingError('duplicate-node', 'a live process is connected')

it('lets a pod start again after its id was taken, but not after its history has diverged', async () => {
  const pod = () => fileOf({ statefulSet: 'quorate' })
  pod().record(emptyBesideError('quorate-2'))
  await pod().check()
  pod().record(diverged)
  await expect(pod().check()).rejects.toMatchObject({ code: 'history-diverged' })
})

it('is written for an error from the consensus thread', async () => {
  const { message } = fileOf().record(fromPlainError(toPlainError(emptyBesideError('n3'))))
  await expect(fileOf().check()).rejects.toMatchObject({ code: 'duplicate-node', message })
})

it('keeps the node stopped even if it is empty', async () => {
  writeFileSync(path.join(dataDir, 'refused'), '')
  await expect(fileOf().check()).rejects.toThrow('the cluster has refused this node; this node stays stopped until')
})

it('reports the refusal unchanged if it cannot be written', () => {
  const overwriteSync = () => {
    throw new Error('EROFS')
  }
  expect(fileOf({ files: { ...realFiles, overwriteSync } }).record(diverged)).toBe(diverged)
  expect(logged).toEqual(['refusal-not-saved'])
})

it.runIf(process.platform === 'linux')(
  "fails the unit's condition, which prints it at the journal's error level",
  () => {
    const unit = readFileSync('examples/deploy/systemd/quorate.service', 'utf8')
    const script = /^ExecCondition=\/bin\/sh -c '(.*)'$/m.exec(unit)[1].replaceAll('/var/lib/quorate', dataDir)
    const check = () => execFileSync('sh', ['-c', script], { stdio: 'pipe' })
    check()
    fileOf().record(diverged)
    expect(check).toThrow('<3>history-diverged: the leader lacks entry 7\n<3>the file')
  },
)

describe('a duplicate on a Raft listener', () => {
  const raft = { configuration: { directories: [['n3', 'own']] } }
  const refusalOf = (facts = {}) =>
    withProofOfCopy(duplicate, { node: 'n3', directory: 'own', raft, hadLink: false, ...facts } as never)

  it('stays stopped', () => expect(refusalOf().details).toEqual({ isIdTaken: true }))

  it('tries again if it has had a link', () => expect(refusalOf({ hadLink: true })).toBe(duplicate))

  it('tries again if its directory is not recorded', () =>
    expect(refusalOf({ raft: { configuration: {} } })).toBe(duplicate))
})
