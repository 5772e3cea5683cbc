import fs from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { ChangeTracker } from '../../../../../src/features/servers/volumes/change-tracker.ts'

vi.mock('../../../../../src/std/os/process-tree.ts', async (original) => ({
  ...(await original()),
  readProc: () => '20',
}))

/** Null where changes cannot be tracked. */
async function track(files) {
  const root = fs.mkdtempSync(path.join(tmpdir(), 'tracked-'))
  const names = Array.from({ length: files }, (_, index) => `file${index}`)
  for (const name of names) fs.writeFileSync(path.join(root, name), '')
  const [tracker, descriptor] = [ChangeTracker.start(root, { heldInodes: () => [] }), fs.openSync(root, 'r')]
  onTestFinished(() => {
    tracker?.stop()
    fs.closeSync(descriptor)
    fs.rmSync(root, { recursive: true })
  })
  await tracker?.watch(descriptor, '', names)
  return tracker
}

it("gives all volumes together half of the user's watches", async ({ skip }) => {
  const first = await track(6)
  skip(first === null || (await first.suspects()) === null, 'this file system cannot be watched')
  expect(await (await track(6)).suspects()).toBeNull()
  expect(await (await track(4)).suspects()).not.toBeNull()
  first.stop()
  expect(await (await track(6)).suspects()).not.toBeNull()
})
