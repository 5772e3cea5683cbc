import { expect, it, onTestFinished } from 'vitest'
import { openGrant, sealGrant } from '../../../../src/features/security/credentials/grant.ts'
import { ServerTokens } from '../../../../src/features/security/credentials/server-tokens.ts'
import { renewalLeaseMs } from '../../../../src/state/machine/lease.ts'
import { credentialsState } from '../../../../src/features/security/credentials/state.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

const key = 'hosted/api/binding'
const lifeMs = 600_000
const patiently = { timeout: 30_000 }

/** Three nodes that share one login. `used` lists the refresh tokens that reached the issuer. */
async function setUp(oauth = {}) {
  const world = { now: 0, hasQuorum: true, used: [], reports: [], duringRefresh() {} }
  const now = () => world.now
  const memory = memoryState(credentialsState, { now })
  const grant = (n) => ({
    accessToken: `access-${n}`,
    refreshToken: `refresh-${n}`,
    issuedAt: now(),
    expiresAt: now() + lifeMs,
  })
  memory.apply('login', { key, sealed: await sealGrant(memory.sealer, key, grant(0)) })
  const stop = new AbortController()
  onTestFinished(() => stop.abort())
  const propose = (...command) =>
    world.hasQuorum ? memory.handle.propose(...command) : Promise.reject(new OperatingError('no-leader', 'no leader'))
  const ports = {
    state: { ...memory.handle, propose },
    sealer: memory.sealer,
    clock: { now, monotonic: now, after: (_, fire) => realClock.after(1, fire) },
    stopping: stop.signal,
    async renew(previous) {
      world.used.push(previous.refreshToken)
      await Promise.resolve()
      world.duringRefresh()
      return grant(world.used.length)
    },
    report: (result) => world.reports.push(result),
    track: (work) => work,
  }
  return { world, memory, nodes: [1, 2, 3].map(() => new ServerTokens({ key, oauth }, ports)) }
}

it('uses each refresh token once, however many nodes and requests need one', async () => {
  const { world, nodes } = await setUp()
  for (const round of [1, 2, 3]) {
    world.now += lifeMs
    const tokens = await Promise.all([...nodes, ...nodes].map(async (node) => node.current()))
    expect(new Set(tokens)).toEqual(new Set([`access-${round}`]))
  }
  expect(world.used).toEqual(['refresh-0', 'refresh-1', 'refresh-2'])
})

it('refreshes ahead of expiry without delaying the request', async () => {
  const { world, nodes } = await setUp()
  world.now = lifeMs - 1000
  expect(nodes[0].current()).toBe('access-0')
  await expect.poll(() => world.used, patiently).toEqual(['refresh-0'])
})

it('takes over from a dead node only after its lease', async () => {
  const { world, memory, nodes } = await setUp()
  world.now = lifeMs
  memory.apply('claim', { key, version: memory.tables.grants.get(key).version, holder: 'dead' })
  const token = nodes[0].current()
  const index = memory.handle.appliedIndex
  await expect.poll(() => memory.handle.appliedIndex, patiently).toBeGreaterThan(index + 1)
  expect(world.used).toEqual([])
  world.now += renewalLeaseMs
  expect(await token).toBe('access-1')
})

it('keeps a rotated token through a loss of quorum', async () => {
  const { world, nodes } = await setUp()
  world.now = lifeMs
  world.duringRefresh = () => (world.hasQuorum = false)
  expect(await nodes[0].current()).toBe('access-1')
  await expect(nodes[1].current()).rejects.toThrow('no leader')
  world.hasQuorum = true
  expect(await nodes[2].current()).toBe('access-1')
  expect(world.used).toEqual(['refresh-0'])
})

it('uses client credentials without a quorum', async () => {
  const { world, nodes } = await setUp({ grant: 'client_credentials' })
  Object.assign(world, { now: lifeMs, hasQuorum: false })
  expect(await nodes[0].current()).toBe('access-1')
  expect(nodes[0].current()).toBe('access-1')
})

it('lets a logout win over a refresh in progress', async () => {
  const { world, memory, nodes } = await setUp()
  world.now = lifeMs
  world.duringRefresh = () => memory.apply('remove', [key])
  expect(await nodes[0].current()).toBeNull()
  await expect.poll(() => memory.tables.leases.size, patiently).toBe(0)
  expect(memory.tables.grants.size).toBe(0)
})

it.each([
  ['invalid_grant', ['login-required']],
  ['server_error', ['failed', 'failed']],
])('after %s reports %j', async (oauthError, reports) => {
  const { world, nodes } = await setUp()
  world.duringRefresh = () => {
    throw new OperatingError('server-failed', 'refused', { details: { oauthError } })
  }
  for (const laterMs of [lifeMs, 1, 5000]) {
    world.now += laterMs
    await Promise.allSettled([Promise.resolve(nodes[0].current())])
  }
  expect(world.reports).toEqual(reports)
})

it('limits the refreshes that a server can force', async () => {
  const { nodes } = await setUp()
  expect(await nodes[0].replace('access-0')).toBe('access-1')
  expect(await nodes[0].replace('access-0')).toBe('access-1')
  expect(await nodes[0].replace('access-1')).toBeNull()
})

it.each([
  ['a refusal of an expired login', lifeMs, true, ['failed', 'login-required']],
  ['a refusal of a login that still works', lifeMs - 30_000, true, ['failed', 'failed', 'failed']],
  ['an outage', lifeMs, false, ['failed', 'failed', 'failed']],
])('handles %s that repeats', async (_, startMs, isRefusal, reports) => {
  const { world, memory, nodes } = await setUp()
  world.now = startMs
  world.duringRefresh = () => {
    throw new OperatingError('server-failed', 'no such token', { details: { oauthError: 'other', isRefusal } })
  }
  for (const attempts of [1, 2, 3]) {
    await Promise.allSettled([Promise.resolve(nodes[0].current())])
    await expect.poll(() => world.reports.length, patiently).toBe(Math.min(attempts, reports.length))
    world.now += 5000
  }
  expect(world.reports).toEqual(reports)
  const { refusal } = openGrant(memory.sealer, key, memory.tables.grants.get(key).sealed)
  expect(refusal).toBe(reports.includes('login-required') ? 'no such token' : undefined)
})

it('records that the server rejects a renewed token too, until it accepts one on any node', async () => {
  const { world, memory, nodes } = await setUp()
  const stored = () => openGrant(memory.sealer, key, memory.tables.grants.get(key).sealed)
  const becomes = async (fields) => {
    await expect.poll(stored, patiently).toMatchObject(fields)
  }
  nodes[0].answered('access-0', false)
  expect(await nodes[0].replace('access-0')).toBe('access-1')
  await becomes({ accessToken: 'access-1' })
  expect(stored().isRejected).toBeUndefined()

  // The refresh that the same response forces must not be lost to the record.
  world.now += 10_000
  nodes[0].answered('access-1', false)
  expect(await nodes[0].replace('access-1')).toBe('access-2')
  await becomes({ refreshToken: 'refresh-2', isRejected: true })
  nodes[1].answered('access-2', true)
  await becomes({ refreshToken: 'refresh-2', isRejected: false })
  expect(world.used).toEqual(['refresh-0', 'refresh-1'])
})
