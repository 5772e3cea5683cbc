/** Replicas that accept calls without a process of their own must not claim to serve when no process can start. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { waitFor } from '../../../../wait.ts'
import { addSession, messageOf, startUpstreams, stdioServer } from '../upstreams-under-test.ts'

/** The server exits while the machine is broken, and if its key is `wrong`. */
async function start(settings = {}, limits = {}) {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-unverified-'))
  const flag = path.join(folder, 'broken')
  const t = await startUpstreams([], limits)
  onTestFinished(() => t.stop().finally(() => rmSync(folder, { recursive: true })))
  const { link, ...echo } = stdioServer('s', {}, 'echo')
  const script = `
    const fail = (words) => { console.error(words); process.exit(1) }
    if (require('fs').existsSync(${JSON.stringify(flag)})) fail('no library for ' + process.env.KEY)
    if (process.env.KEY === 'wrong') fail('bad key')
    import(${JSON.stringify(link.args[0])})`
  return {
    t,
    server: { ...echo, ...settings, link: { ...link, args: ['-e', script] } },
    setBroken: (isBroken) => (isBroken ? writeFileSync(flag, '') : rmSync(flag)),
    state: () => t.upstreams.get('s').state,
    failures: () => t.statuses.filter(({ status }) => status === 'failed'),
  }
}

describe('a personal server', () => {
  const personal = { credentials: { credential: [], personal: ['key'] } }

  /** `connected`: those whose keys have worked before. */
  async function startPersonal(keys: Record<string, string>, connected: string[], limits = {}) {
    const test = await start(personal, limits)
    const { t, server } = test
    let onChanged
    const find = (_, { context: { principal } }) => {
      const KEY = keys[principal.id]
      const open = () => ({ server: { ...server, link: { ...server.link, env: { KEY } } }, secrets: [KEY] })
      return { id: principal.id, principal, version: KEY, open }
    }
    const accounts = {
      find,
      hasConnected: (_, { id }) => connected.includes(id),
      holdersOf: () => Object.keys(keys),
      onChanged: (listener) => ((onChanged = listener), () => undefined),
    }
    Object.assign(t.providers, { accounts })
    t.run(server)
    const call = (id: string) => {
      const context = { principal: { id, roles: [] } }
      const request = { id: 'c', server: 's', method: 'tools/call', params: '{"name":"pid"}', context }
      return t.upstreams.call({ ...request, timeoutMs: null, origin: null }, {}, new AbortController().signal)
    }
    return { ...test, call, changed: () => onChanged() }
  }
  const longDelay = { restartDelayMinMs: 600_000, restartDelayMaxMs: 600_000 }

  it('fails when two accounts that have worked do not start, and is unhealthy until one does', async () => {
    const keys = { ann: 'the-key-of-ann', bob: 'the-key-of-bob', eve: 'the-key-of-eve' }
    const { t, call, setBroken, state, failures } = await startPersonal(keys, ['ann', 'bob'])
    setBroken(true)
    await call('ann')
    expect(failures()).toEqual([])
    await call('bob')
    const reason =
      'server s does not start for accounts that it has served before; its last words: exited with code 1: no library for [redacted]'
    expect(failures()).toMatchObject([{ reason }])
    expect((await t.ready('s')).reason).toBe(reason)
    await call('ann')
    await t.ready('s')
    expect(state().startFailures).toBe(2)
    setBroken(false)
    expect((await call('eve')).kind).toBe('result')
    expect(state()).toMatchObject({ startFailures: 0, published: { status: 'ready', reason: '' } })
  })

  it('stays ready if one key was revoked and another never worked', async () => {
    const { call, failures } = await startPersonal({ ann: 'wrong', bob: 'wrong', eve: 'right' }, ['ann'])
    for (const user of ['ann', 'bob', 'ann']) expect(messageOf(await call(user))).toContain('bad key')
    expect(failures()).toEqual([])
  })

  it('stays ready while any account is connected', async () => {
    const { call, failures } = await startPersonal({ ann: 'wrong', bob: 'wrong', eve: 'right' }, ['ann', 'bob'])
    for (const user of ['eve', 'ann', 'bob']) await call(user)
    expect(failures()).toEqual([])
  })

  it('fails for its only user, and returns at once for a second, who sees none of its words', async () => {
    const keys = { ann: 'wrong' }
    const { call, state, changed } = await startPersonal(keys, ['ann'], longDelay)
    await call('ann')
    expect(messageOf(await call('bob'))).toMatch(/^server s does not start for .*call list"$/)
    expect(state().published.reason).not.toContain('bad key')
    Object.assign(keys, { bob: 'right' })
    changed()
    expect(state().published).toMatchObject({ status: 'ready', reason: '' })
    expect((await call('bob')).kind).toBe('result')
  })
})

it.each(['session', 'principal'])('with isolation %s, a server that no longer starts fails', async (isolation) => {
  const { t, server, setBroken, failures } = await start({ isolation }, { mainReturnMs: 600_000 })
  t.run(server)
  await t.ready('s')
  setBroken(true)
  expect(messageOf(await t.call('s', 'pid', {}, { session: addSession(t, 'a') }))).not.toContain('one process')
  expect((await waitFor('the failure', () => failures()[0])).reason).toContain('no library')
  setBroken(false)
  await t.ready('s')
  expect((await t.call('s', 'pid', {}, { session: addSession(t, 'b') })).kind).toBe('result')
})
