/** A working copy that is newer than the checkpoint is kept until another node takes over. */
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { expect, it, vi } from 'vitest'
import { awaitHandOver, serveHandOver } from '../../../../../src/features/servers/volumes/hand-over.ts'
import { OperatingError } from '../../../../../src/model/operating-error.ts'
import { MiB, setUp } from './volume-harness.ts'

/** The server saves a file as it exits, when the other nodes have already stopped. */
async function stoppedTogether() {
  const cluster = setUp()
  const server = await cluster.start()
  await server.write('a', 'old')
  cluster.down.add('n2').add('n3')
  server.attached.processEnded()
  fs.writeFileSync(server.file('a'), 'saved')
  await server.attached.detach()
  return { ...cluster, server }
}

const textOf = (server) => fs.readFileSync(server.file('a'), 'utf8')

function restartMachine({ dir }) {
  const file = path.join(path.dirname(dir), `.${path.basename(dir)}.note`)
  fs.writeFileSync(file, fs.readFileSync(file, 'utf8').replace('"bootId":"', '"bootId":"earlier'))
}

it('keeps what a server saved while all nodes stopped, and stores it before the next process starts', async () => {
  const { server, boot, down, moved } = await stoppedTogether()
  restartMachine(server)
  down.clear()
  expect(textOf(await boot(0, server.dir).attach())).toBe('saved')
  expect((await moved()).a).toMatch(/ saved$/)
})

it.each(['handOver', 'removeDirectory'])('stores it on %s, if the server is now placed elsewhere', async (step) => {
  const { server, boot, down, moved } = await stoppedTogether()
  const restarted = Object.assign(boot(0, server.dir), { epoch: null })
  await expect(restarted.volume[step]()).rejects.toThrow('only 1 of 3')
  expect(textOf(server)).toBe('saved')
  down.clear()
  await restarted.volume[step]()
  expect((await moved()).a).toMatch(/ saved$/)
})

it.each([
  ['a start', (server) => server.attach()],
  ['a hand-over', (server) => server.volume.handOver()],
])('keeps it through a restart of the machine after %s has failed to commit it', async (_, attempt) => {
  const { server, boot, down, state } = await stoppedTogether()
  down.clear()
  const propose = state.propose.bind(state)
  const failing = vi
    .spyOn(state, 'propose')
    .mockImplementation((name, input) =>
      name === 'commit'
        ? Promise.reject(new OperatingError('cancelled', 'the node is stopping'))
        : propose(name, input),
    )
  await expect(attempt(boot(0, server.dir))).rejects.toThrow('the node is stopping')
  failing.mockRestore()
  restartMachine(server)
  expect(textOf(await boot(0, server.dir).attach())).toBe('saved')
})

it('no longer trusts a kept directory after a power cut, once a process has run in it', async () => {
  const { server, boot, down } = await stoppedTogether()
  down.clear()
  fs.writeFileSync((await boot(0, server.dir).attach()).file('a'), 'torn')
  restartMachine(server)
  expect(textOf(await boot(0, server.dir).attach())).toBe('saved')
})

it.each([
  ['has taken over', (other) => other.end()],
  ['has written', (other) => other.write('b', '1')],
])('gives it up once another node %s', async (_, act) => {
  const { server, boot, start, down } = await stoppedTogether()
  down.clear()
  await act(await start(1))
  expect(textOf(await boot(0, server.dir).attach())).toBe('old')
})

it.each([
  ['after a takeover', true],
  ['unless they were stored', false],
])('logs that kept changes are discarded %s', async (_, isTakenOver) => {
  const { server, boot, start, down, warnings } = await stoppedTogether()
  down.clear()
  if (isTakenOver) await start(1)
  await Object.assign(boot(0, server.dir), { epoch: null }).volume.removeDirectory()
  expect(warnings.includes('volume-changes-discarded')).toBe(isTakenOver)
})

it('stores what a server saved before it exited by itself', async () => {
  const { start, moved } = setUp()
  const server = await start()
  await server.write('a', 'old')
  fs.writeFileSync(server.file('a'), 'saved')
  await server.end()
  expect((await moved()).a).toMatch(/ saved$/)
})

it.each([
  ['its node between calls', () => undefined],
  ['its node during a call', (server) => server.call(() => ({ kind: 'unknown' }))],
  ['its machine', restartMachine],
  ['the server', (server) => server.attached.detach(true)],
])('returns to the last checkpoint after a crash of %s', async (_, act) => {
  const { start, boot } = setUp()
  const server = await start()
  await server.write('a', 'old')
  fs.writeFileSync(server.file('a'), 'newer')
  await Promise.resolve(act(server))
  expect(textOf(await boot(0, server.dir).attach())).toBe('old')
})

it('stores the refused writes of a full volume once its limit is raised', async () => {
  const { start, record } = setUp()
  const server = await start(0, { bytesMax: MiB })
  await server.write('big', randomBytes(2 * MiB))
  await server.end()
  await server.attach({ bytesMax: 4 * MiB })
  expect(record()).toMatchObject({ bytes: 2 * MiB, problem: null })
})

it('lets an heir wait for the previous node only while that node answers', async () => {
  const { nodes, clock, until, down, replies } = setUp()
  const partsOf = ({ rpc }) => ({ rpc, clock, reachable: () => true })
  const [stored, waited] = [Promise.withResolvers(), vi.fn<() => void>()]
  const store = vi.fn<() => Promise<unknown>>(() => stored.promise)
  const method = { name: 'volumes.hand-over' }
  const patience = { busyMs: 60_000, silentMs: 0, cancelled: new AbortController().signal }
  const ask = () => awaitHandOver(partsOf(nodes[1]), { method, from: 'n1', request: { server: 's' } }, patience)
  serveHandOver(partsOf(nodes[0]), method, store)
  void ask().then(waited)
  await until(() => expect(replies.length).toBeGreaterThan(2), 100)
  expect([store.mock.calls.length, waited.mock.calls.length]).toEqual([1, 0])
  stored.resolve()
  await until(() => expect(waited).toHaveBeenCalledWith(true), 100)
  down.add('n1')
  expect(await ask()).toBe(false)
})

it('lets an heir wait for a previous node whose answers take seconds', async () => {
  const { clock, until } = setUp()
  const request = (_node, _method, _input, { timeoutMs }) =>
    new Promise((resolve, reject) => {
      clock.after(2000, () => resolve('done'))
      clock.after(timeoutMs, () => reject(new Error('no answer')))
    })
  const waited = vi.fn<() => void>()
  void awaitHandOver(
    { rpc: { request }, clock, reachable: () => true },
    { method: { name: 'volumes.hand-over' }, from: 'n1', request: { server: 's' } },
    { busyMs: 60_000, silentMs: 0, cancelled: new AbortController().signal },
  ).then(waited)
  await until(() => expect(waited).toHaveBeenCalledOnce(), 500)
  expect(waited).toHaveBeenCalledWith(true)
})
