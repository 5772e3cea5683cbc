import { afterEach, describe, expect, it } from 'vitest'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { startAdmin } from './scripted.ts'
import type { Running, Scripted } from './scripted.ts'

let admin: Running | undefined
afterEach(async () => {
  await admin?.stop()
  admin = undefined
})
async function start(membership: Scripted['membership'] = {}): Promise<Running> {
  admin = await startAdmin({ membership })
  return admin
}

function recording() {
  const asked: unknown[] = []
  return {
    asked,
    membership: {
      transfer: async (to) => {
        asked.push({ transfer: to })
        return to ?? 'n9'
      },
      introduce: (id, address) => void asked.push({ id, address }),
      change: async (change) => void asked.push(change),
      removeMember: async (id) => void asked.push({ remove: id }),
    },
  }
}

describe('/v1/raft', () => {
  it('passes on each operation and returns its result', async () => {
    const { asked, membership } = recording()
    const { send } = await start(membership)
    const post = async (path: string, body: string): Promise<unknown> =>
      (await send({ method: 'POST', path: `/v1/raft/${path}`, body })).json
    expect(await post('transfer', '{}')).toEqual({ leader: 'n9' })
    expect(await post('transfer', '{"to":"n2"}')).toEqual({ leader: 'n2' })
    expect(await post('learners', '{"id":"n4"}')).toEqual({ id: 'n4' })
    expect(await post('learners', '{"id":"n5","address":"[::1]:6272","promote":true}')).toEqual({ id: 'n5' })
    expect(await post('promote', '{"id":"n4"}')).toEqual({ id: 'n4' })
    expect((await send({ method: 'DELETE', path: '/v1/raft/members/n4' })).json).toEqual({ id: 'n4' })
    expect(asked).toEqual([
      { transfer: null },
      { transfer: 'n2' },
      { kind: 'add-learner', node: 'n4', promote: false },
      { id: 'n5', address: '[::1]:6272' },
      { kind: 'add-learner', node: 'n5', promote: true },
      { kind: 'promote', node: 'n4' },
      { remove: 'n4' },
    ])
  })

  it.each([
    ['transfer', '[]'],
    ['transfer', '{"to":""}'],
    ['transfer', '{"target":"n2"}'],
    ['learners', '{}'],
    ['learners', '{"id":"n 4"}'],
    ['learners', '{"id":"n4","address":"10.0.0.4"}'],
    ['learners', '{"id":"n4","address":"10.0.0.4:0"}'],
    ['learners', '{"id":"n4","promote":"yes"}'],
    ['promote', '{"id":4}'],
    ['promote', 'n4'],
    ['promote?id=n4', '{"id":"n4"}'],
  ])('refuses POST %s with %s', async (path, body) => {
    const { send } = await start()
    expect(await send({ method: 'POST', path: `/v1/raft/${path}`, body })).toMatchObject({
      status: 400,
      json: { error: { code: 'bad-request' } },
    })
  })

  it('refuses to remove an invalid id, and refuses other methods', async () => {
    const { send } = await start()
    expect((await send({ method: 'DELETE', path: '/v1/raft/members/n%204' })).status).toBe(400)
    expect(await send({ path: '/v1/raft/members/n4' })).toMatchObject({
      status: 405,
      headers: { allow: 'DELETE, OPTIONS' },
    })
    expect(await send({ path: '/v1/raft/transfer' })).toMatchObject({ status: 405 })
  })

  it.each([
    ['not-leader', 421],
    ['change-under-way', 409],
    ['change-refused', 409],
    ['no-leader', 503],
    ['outcome-unknown', 504],
  ] as const)('answers %s as %i', async (code, status) => {
    const details = { leader: 'n2', address: '10.0.0.2:6270' }
    const fail = async (): Promise<never> => {
      throw new OperatingError(code, 'it is so', { details })
    }
    const { send } = await start({ transfer: fail, change: fail })
    for (const [path, body] of [
      ['transfer', '{"to":"n2"}'],
      ['promote', '{"id":"n2"}'],
    ] as const) {
      expect(await send({ method: 'POST', path: `/v1/raft/${path}`, body })).toMatchObject({
        status,
        json: { error: { code, details } },
      })
    }
  })

  it('reports an unknown outcome when a change times out', async () => {
    const { send } = await start({ change: () => new Promise(() => undefined) })
    const headers = { 'X-Request-Timeout-Ms': '50' }
    expect(await send({ method: 'POST', path: '/v1/raft/promote', headers, body: '{"id":"n2"}' })).toMatchObject({
      status: 504,
      json: { error: { code: 'outcome-unknown' } },
    })
  })
})
