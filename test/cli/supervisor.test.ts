import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { serveReloads } from '../../src/cli/supervisor.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { isStderrJournal, withPriority } from '../../src/std/os/journal.ts'
import { runAgainst } from './fake-node.ts'

it("ends a reload through the private socket with the node's own result", async () => {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const socket = path.join(folder, 'reload.sock')
  const reload = () => runAgainst('http://127.0.0.1:1', ['config', 'reload', '--socket', socket])
  const node = vi
    .fn<Parameters<typeof serveReloads>[1]>()
    .mockRejectedValueOnce(new OperatingError('bad-config', 'a.yaml:3: unknown key'))
    .mockResolvedValue({ file: 'a.yaml', added: ['notes'], changed: [], removed: [], settings: [], warnings: [] })
  const server = await serveReloads(socket, node)
  expect(statSync(socket).mode & 0o777).toBe(0o600)
  expect(await reload()).toMatchObject({ code: 2, stderr: expect.stringContaining('error: a.yaml:3: unknown key') })
  expect(await reload()).toMatchObject({ code: 0, stdout: expect.stringContaining('notes') })
  server.close()
  expect((await reload()).stderr).toContain(`error: no node answers at ${socket}`)
})

it.each([
  ['{"level":"warn","event":"a"}\n', '<4>{"level":"warn","event":"a"}\n'],
  ['{"level":"info","event":"error: a"}\n', '{"level":"info","event":"error: a"}\n'],
  ['warning: a\n', '<4>warning: a\n'],
  ['error: 2 problems:\n  a\n  b\n', '<3>error: 2 problems:\n<3>  a\n<3>  b\n'],
])('tells the journal the priority of %j', (message, expected) => {
  expect(withPriority(message)).toBe(expected)
})

it("does not take a parent's journal for its own", () => {
  vi.stubEnv('JOURNAL_STREAM', '0:0')
  onTestFinished(() => void vi.unstubAllEnvs())
  expect(isStderrJournal()).toBe(false)
})
