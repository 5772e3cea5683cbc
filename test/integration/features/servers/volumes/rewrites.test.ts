/** A file that a real process is rewriting keeps its stored content. The test tells the process what to do. */
import { once } from 'node:events'
import fs from 'node:fs'
import { describe, expect, it, vi } from 'vitest'
import { rewriteWaitMs } from '../../../../../src/features/servers/volumes/rewrites.ts'
import { checkpointIntervalMs } from '../../../../../src/features/servers/volumes/session.ts'
import { result, setUp } from './volume-harness.ts'

const obeying = `const fs = require('fs'), open = {}
  const begin = (name, text, flags = 'w') => fs.writeSync((open[name] = fs.openSync(name, flags)), text)
  const more = (name, text) => fs.writeSync(open[name], text)
  const finish = (name, text) => (more(name, text), fs.closeSync(open[name]))
  require('readline').createInterface({ input: process.stdin }).on('line', (code) => (eval(code), console.log()))
  console.log()`

/** The volume has the stored files `a` and `b`. */
async function withServer(beforeReady = '') {
  const bed = setUp()
  const server = await bed.start()
  for (const name of ['a', 'b']) await server.write(name, 'old')
  await server.end()
  await server.attach({}, undefined, { becomesReady: false })
  const child = await server.spawn(process.execPath, '-e', obeying)
  const act = async (code) => {
    child.stdin.write(`${code}\n`)
    await once(child.stdout, 'data')
  }
  await act(beforeReady)
  server.attached.processReady()
  const settled = async (promise, stepMs = 5) => {
    const hasSettled = vi.fn<() => void>()
    void promise.then(hasSettled)
    await bed.until(() => expect(hasSettled).toHaveBeenCalled(), stepMs)
    return promise
  }
  return {
    ...bed,
    server,
    child,
    act,
    settled,
    stored: async () =>
      Object.fromEntries(Object.entries(await bed.moved()).map(([name, text]) => [name, text.slice(4)])),
    /** Has the server change `b`, and waits for the periodic checkpoint that stores it. */
    checkpoint: async () => {
      const { sequence } = bed.record()
      await act(`fs.writeFileSync('b', 'new ${sequence}')`)
      await bed.until(() => expect(bed.record().sequence).toBeGreaterThan(sequence), checkpointIntervalMs)
    },
    /** Takes the first step of a stop, in which the server runs this code and exits. */
    stop: async (atExit = '') => {
      server.attached.processEnded()
      const exited = once(child, 'exit')
      const take = () => void child.stdin.end(`${atExit}; process.exit(0)\n`)
      await settled(server.attached.takeStep({ isSignal: false, take }), 25)
      await exited
      await server.attached.detach(false)
    },
  }
}

describe.runIf(process.platform === 'linux')('a file that is being rewritten', () => {
  it('keeps its stored content in a checkpoint that stores the other files', async () => {
    const { act, checkpoint, stored } = await withServer()
    await act(`begin('a', 'ha'); begin('created', 'as it is'); begin('appended', 'line', 'a')`)
    await checkpoint()
    expect(await stored()).toEqual({ a: 'old', b: 'new 2', created: 'as it is', appended: 'line' })
  })

  it.each(['a', 'created'])('holds a result back until it is closed and stored, as the file %s', async (name) => {
    const { server, act, record, settled, stored } = await withServer()
    const outcome = server.call(() => act(`begin('${name}', 'ha'); fs.writeFileSync('b', 'new')`))
    await vi.waitFor(() => expect(record().sequence).toBe(3), 30_000)
    await act(`finish('${name}', 'lf')`)
    expect(await settled(outcome, 1)).toBe(result)
    expect(await stored()).toMatchObject({ [name]: 'half' })
  })

  it('counts as a log once a result has waited for it, and delays no other result', async () => {
    const { server, act, clock, settled, stored } = await withServer()
    const outcome = server.call(() => act(`begin('a', '1')`))
    expect(await settled(outcome, 25)).toBe(result)
    expect(clock.monotonic()).toBeGreaterThanOrEqual(rewriteWaitMs)
    // The clock stands still from here on.
    expect(await server.call(() => act(`more('a', '2')`))).toBe(result)
    expect(await stored()).toMatchObject({ a: '12' })
  })

  it('counts as a log if it was open when the server became ready', async () => {
    const { server, act, stored } = await withServer(`begin('a', '1')`)
    expect(await server.call(() => act(`more('a', '2')`))).toBe(result)
    expect(await stored()).toMatchObject({ a: '12' })
  })

  it('stays a log while others read it and append to it', async () => {
    const { server, act, stored } = await withServer(`begin('a', '1')`)
    await server.call(() => undefined)
    const calls = [`fs.readFileSync('a'); more('a', '2')`, `fs.appendFileSync('a', '3')`, `fs.appendFileSync('a', '4')`]
    for (const code of calls) expect(await server.call(() => act(code))).toBe(result)
    expect(await stored()).toMatchObject({ a: '1234' })
  })

  it('is no log any more once it is closed, although every look finds it open', async () => {
    const { server, act, checkpoint, stored } = await withServer(`begin('a', '1')`)
    await server.call(() => undefined)
    await act(`finish('a', '2'); begin('a', 'half of more')`)
    await checkpoint()
    expect(await stored()).toMatchObject({ a: '1' })
  })

  it('is not stored when its process has died, and the node does not know that yet', async () => {
    const { server, act, child, record, clock, until, stored } = await withServer()
    const outcome = server.call(() => act(`begin('a', 'ha'); fs.writeFileSync('b', 'new')`))
    await vi.waitFor(() => expect(record().sequence).toBe(3), 30_000)
    child.kill('SIGKILL')
    await once(child, 'exit')
    await until(() => expect(clock.monotonic()).toBeGreaterThan(200), 5)
    await server.attached.detach(true)
    expect((await outcome).error.message).toContain('crashed')
    expect(await stored()).toEqual({ a: 'old', b: 'new' })
  })

  it('keeps its stored content in a stop, also on its own node, while the save at exit is stored', async () => {
    const { server, act, stop, stored } = await withServer()
    await act(`begin('a', 'ha')`)
    await stop(`fs.writeFileSync('b', 'saved')`)
    await server.attach()
    expect(fs.readFileSync(server.file('a'), 'utf8')).toBe('old')
    expect(await stored()).toEqual({ a: 'old', b: 'saved' })
  })

  it('keeps the journal too, which the server deletes after it has finished the file in a stop', async () => {
    const { act, stop, stored } = await withServer()
    await act(`begin('a', 'old + ')`)
    await stop(`finish('a', fs.readFileSync('b')); fs.rmSync('b')`)
    expect(await stored()).toEqual({ a: 'old', b: 'old' })
  })

  it('does not cost the save at exit if the server deletes another file, and has written no more to this one', async () => {
    const { act, stop, stored } = await withServer()
    await act(`begin('a', 'log')`)
    await stop(`fs.writeFileSync('saved', 'new'); fs.rmSync('b')`)
    expect(await stored()).toEqual({ a: 'old', saved: 'new' })
  })

  it('is stored in a stop if it is new, and then renamed over a stored one', async () => {
    const { act, stop, stored } = await withServer()
    await act(`begin('a.new', 'wh')`)
    await stop(`finish('a.new', 'ole'); fs.renameSync('a.new', 'a')`)
    expect(await stored()).toEqual({ a: 'whole', b: 'old' })
  })
})

describe.runIf(process.platform === 'linux')('a stop during a cancelled call', () => {
  it.each([
    ['stores the save at exit if the call has written nothing', '', 'new'],
    ['returns to the last checkpoint if the call has deleted a file', `fs.rmSync('a')`, 'old'],
  ])('%s', async (_, code, b) => {
    const { server, act, stop, stored } = await withServer()
    await server.call(async () => (await act(code), { kind: 'cancelled' }))
    await stop(`fs.writeFileSync('b', 'new')`)
    expect(await stored()).toEqual({ a: 'old', b })
  })

  it('returns to the last checkpoint if the exit cuts off a rewrite that the call has just begun', async () => {
    const { server, stop, stored } = await withServer()
    await server.call(() => ({ kind: 'cancelled' }))
    await stop(`begin('a', '')`)
    expect(await stored()).toEqual({ a: 'old', b: 'old' })
  })

  it('returns to the last checkpoint if the call deletes a file before the server is killed', async () => {
    const { server, act, child, stored } = await withServer()
    await server.call(() => ({ kind: 'cancelled' }))
    server.attached.processEnded()
    await server.attached.takeStep({ isSignal: false, take: () => undefined })
    await act(`fs.rmSync('a')`)
    const exited = once(child, 'exit')
    await server.attached.takeStep({ isSignal: true, take: () => void child.kill('SIGTERM') })
    await exited
    await server.attached.detach(false)
    expect(await stored()).toEqual({ a: 'old', b: 'old' })
  })
})
