import { request } from 'node:http'
import { afterEach, describe, expect, it } from 'vitest'
import type { ByteSource } from '../../../src/operations/streams.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { waitFor } from '../../wait.ts'
import { startAdmin } from './scripted.ts'
import type { Running, Scripted } from './scripted.ts'

let running: Running | undefined

afterEach(() => running?.stop())

async function start(snapshot: Scripted['snapshot']): Promise<Running> {
  running = await startAdmin({ snapshot })
  return running
}

/** A snapshot source of 64 KiB parts that records how it was used. */
class Parts {
  taken = 0
  closed = 0
  readonly #count: number
  readonly #fails: boolean

  constructor(count: number, fails = false) {
    this.#count = count
    this.#fails = fails
  }

  view(): ByteSource {
    const bytes = this.#count * partBytes
    return { bytes, parts: this.#parts(), close: () => void (this.closed += 1) }
  }

  async *#parts(): AsyncGenerator<Uint8Array, void, void> {
    for (; this.taken < this.#count; this.taken += 1) {
      if (this.#fails && this.taken === 2) throw new OperatingError('stopped', 'this node is stopping')
      yield new Uint8Array(partBytes).fill(this.taken)
      await new Promise((resolve) => setImmediate(resolve))
    }
  }
}

const partBytes = 64 * 1024

describe('GET /v1/snapshot', () => {
  it('is linearizable by default, states its length, and is closed at the end', async () => {
    let barriers = 0
    const parts = new Parts(3)
    running = await startAdmin({ snapshot: async () => parts.view(), barrier: () => (barriers += 1) })
    const { send } = running
    const answer = await send({ path: '/v1/snapshot' })
    expect([answer.status, answer.headers['content-type']]).toEqual([200, 'application/octet-stream'])
    expect(answer.headers['content-length']).toBe(String(3 * partBytes))
    expect(answer.text).toHaveLength(3 * partBytes)
    await waitFor('it to be closed', () => parts.closed === 1)
    expect(barriers).toBe(1)
    const head = await send({ path: '/v1/snapshot?consistency=stale', method: 'HEAD' })
    await waitFor('it to be closed', () => parts.closed === 2)
    expect([head.status, head.text, parts.taken]).toEqual([200, '', 3])
    expect(barriers).toBe(1)
    expect((await send({ path: '/v1/snapshot?consistency=any' })).status).toBe(400)
    expect((await send({ path: '/v1/snapshot', method: 'POST' })).status).toBe(405)
  })

  it('reports why no snapshot is available', async () => {
    const { send } = await start(() => Promise.reject(new OperatingError('overloaded', 'one is under way')))
    const answer = await send({ path: '/v1/snapshot' })
    expect([answer.status, answer.json]).toMatchObject([503, { error: { code: 'overloaded' } }])
  })

  it('aborts the connection on a failure midway, instead of ending short', async () => {
    const parts = new Parts(10, true)
    const { send } = await start(async () => parts.view())
    await expect(send({ path: '/v1/snapshot' })).rejects.toThrow('aborted')
    await waitFor('it to be closed', () => parts.closed === 1)
  })

  it('produces parts only as fast as the client reads, and stops when it disconnects', async () => {
    const parts = new Parts(10_000)
    const { port } = await start(async () => parts.view())
    const asked = request({ host: '127.0.0.1', port, path: '/v1/snapshot', agent: false })
    asked.on('error', () => undefined)
    // The client reads nothing.
    asked.on('response', (response) => response.pause().on('error', () => undefined))
    asked.end()
    let before = -1
    let same = 0
    await waitFor('the socket to be full', async () => {
      same = parts.taken === before && before > 0 ? same + 1 : 0
      before = parts.taken
      return same > 20
    })
    expect(before).toBeLessThan(1000)
    asked.destroy()
    await waitFor('it to be closed', () => parts.closed === 1)
    expect(parts.taken).toBeLessThan(before + 2)
  })
})
