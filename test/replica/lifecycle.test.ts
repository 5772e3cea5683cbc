import { describe, expect, it } from 'vitest'
import { phaseOf, reasonForCallers } from '../../src/model/server/replica.ts'
import { simulatedReplica } from './simulated-replica.ts'

const rollout = { healthyMs: 1000, rollout: 1 }
const reload = { healthyMs: 1000, rollout: null }
const badExit = 'server s exited with code 1: bad gave up'

async function serving(command = 'old', options = {}) {
  const t = simulatedReplica()
  t.run(command, options)
  await t.pass(400)
  t.published.length = 0
  return t
}

describe('a start', () => {
  it('refuses calls with its published reason until the server is connected', async () => {
    const t = simulatedReplica()
    t.run('old')
    const early = t.call()
    await t.pass(400)
    const late = t.call()
    await t.pass(20)
    expect(t.published).toEqual(['starting: server s is starting', 'ready'])
    expect([early.ended, late.ended]).toEqual(['not-sent: server s is starting', 'old'])
  })

  it('keeps the cause of a failure while it retries, and pauses after ten restarts', async () => {
    const t = simulatedReplica()
    t.run('bad')
    await t.pass(400_000)
    expect([t.processes.spawns, t.state.startFailures]).toEqual([11, 11])
    expect(t.published.slice(1)).toEqual([
      `failed: ${badExit}`,
      `failed: ${badExit}; restarts are paused after 10 restarts within 10 minutes and resume automatically`,
    ])
    await t.pass(260_000)
    expect(t.processes.spawns).toBeGreaterThan(11)
  })

  it('never pauses a server whose crashes are far apart', async () => {
    const t = await serving()
    for (let crash = 0; crash < 14; crash += 1) {
      t.processes.kill()
      await t.pass(62_000, 1000)
    }
    expect([t.events('upstream-resting'), t.state.current.phase, t.state.current.restarts.length]).toEqual([
      [],
      'serving',
      1,
    ])
  })

  it('fails with the message of a step that throws, and tries the steps again', async () => {
    const t = simulatedReplica()
    let isBroken = true
    Object.assign(t.providers, {
      tokensOf() {
        if (isBroken) throw new Error('the issuer is gone')
      },
    })
    t.run('old')
    expect([t.state.published.reason, t.processes.spawns]).toEqual([
      'server s cannot be started: the issuer is gone',
      0,
    ])
    isBroken = false
    await t.pass(1000)
    expect(t.published.at(-1)).toBe('ready')
  })

  it('gives an exclusive process its epoch, and is fetching while it waits for its volume', async () => {
    const t = simulatedReplica()
    const attached = Promise.withResolvers()
    Object.assign(t.providers, {
      volumes: { forProcess: () => ({ directory: '/volume', attach: () => attached.promise }) },
    })
    t.run('slow', { epoch: 7, server: { volume: {} } })
    const [{ launch }] = t.processes.alive
    const phase = () => phaseOf({ server: 's', ...t.state.published })
    expect(launch.server).toMatchObject({ isolation: 'shared', link: { env: { QUORATE_PLACEMENT_EPOCH: '7' } } })
    void launch.volume().attach()
    expect([phase(), t.state.published.reason]).toEqual(['fetching', 'server s is fetching its volume'])
    attached.resolve()
    await t.pass(20)
    expect(phase()).toBe('starting')
  })
})

describe('a replacement without a gate', () => {
  it('keeps the record ready, queues calls, and lets the calls in flight finish', async () => {
    const t = await serving()
    const inFlight = t.call({ ms: 2000 })
    t.run('new')
    const queued = t.call()
    await t.pass(2200)
    expect([inFlight.ended, queued.ended, t.commands(), t.published]).toEqual(['old', 'new', ['new'], ['ready']])
  })

  it('says that it is starting once it takes too long, and gives up the queued calls', async () => {
    const t = await serving()
    t.run('slow')
    const [queued, hurried] = [t.call(), t.call({ timeoutMs: 500 })]
    await t.pass(9900)
    expect([queued.ended, hurried.ended]).toEqual([null, 'not-sent: server s did not start within 500 ms'])
    await t.pass(6000)
    expect([queued.ended, t.published]).toEqual([
      'not-sent: server s is starting',
      ['starting: server s is starting', 'ready'],
    ])
  })

  it('keeps the process for a setting that needs no new one, and publishes its record again', async () => {
    const t = await serving()
    t.run('old', { server: { metadata: { owner: 'ops' } } })
    expect([t.processes.spawns, t.published]).toEqual([1, ['ready']])
  })
})

describe('a canary', () => {
  it('leaves the calls to the old process for as long as it takes', async () => {
    const t = await serving()
    t.run('slow', { gate: rollout })
    await t.pass(15_500)
    const during = t.call()
    expect(t.state.trial.instance.phase).toBe('trial')
    await t.pass(1000)
    const after = t.call()
    await t.pass(100)
    expect([during.ended, after.ended, t.commands(), t.published]).toEqual(['old', 'slow', ['slow'], ['ready']])
  })

  it.each([
    ['bad', badExit],
    [
      'locked',
      'server s exited with code 1: locked gave up; if the server allows only one process at a time, set placement.exclusive',
    ],
    ['late', 'server s exited with code 1: late gave up'],
    ['sick', 'health check failed: status 500'],
  ])('of %s fails its rollout once, and is not tried again', async (command, failure) => {
    const t = await serving()
    t.run(command, { gate: rollout })
    await t.pass(2000)
    t.run(command, { gate: rollout })
    await t.pass(20_000)
    expect([t.state.trial.failure, t.commands(), t.processes.spawns, t.published]).toEqual([failure, ['old'], 2, []])
  })

  it('keeps trying after a reload, and reports that once', async () => {
    const t = await serving()
    t.run('bad', { gate: reload })
    await t.pass(20_000)
    expect(t.processes.spawns).toBeGreaterThan(3)
    expect([t.replacementFailures.length, t.events('replica-trial-failed').length, t.published]).toEqual([1, 1, []])
  })

  it('is skipped when a reload adds a sandbox, so that the unconfined process ends', async () => {
    const t = await serving()
    t.run('old', { gate: reload, server: { sandbox: {} } })
    await t.pass(200)
    expect([t.commands(), t.state.published.reason]).toEqual([
      [],
      'server s cannot be started in its sandbox: this process cannot run sandboxes',
    ])
  })

  it('of an exclusive server takes its place, and gives it back with the waiting calls', async () => {
    const t = await serving('old', { epoch: 1 })
    t.run('bad', { epoch: 1, gate: rollout })
    const queued = t.call()
    await t.pass(1000)
    expect([queued.ended, t.state.trial.failure, t.commands(), t.published]).toEqual([
      'old',
      badExit,
      ['old'],
      ['ready'],
    ])
  })

  it.each([
    ['has not started', 'locked', false],
    ['fails while a call waits', 'locked', true],
    ['has not passed', 'new', true],
  ])('of an exclusive server does not fall back to an earlier canary that %s', async (_, command, isAwaited) => {
    const t = await serving('old', { epoch: 1 })
    t.run(command, { epoch: 1, gate: rollout })
    if (isAwaited) t.call()
    t.run('bad', { epoch: 1, gate: { ...rollout, rollout: 2 } })
    await t.pass(1000)
    const queued = t.call()
    await t.pass(1000)
    expect([queued.ended, t.state.trial.failure, t.commands()]).toEqual(['old', badExit, ['old']])
  })
})

describe('sessions', () => {
  async function updatedWithSession(settings = {}) {
    const t = await serving()
    t.pin('a')
    t.call({ session: 'a' })
    t.run('new', { gate: rollout, server: { rollout: { drainMs: 5000 }, ...settings } })
    await t.pass(1500)
    return t
  }

  it('stay on the replaced process until drainMs, and are then handed over', async () => {
    const t = await updatedWithSession()
    const [own, other] = [t.call({ session: 'a' }), t.call()]
    await t.pass(5100)
    expect([own.ended, other.ended, t.commands(), t.processes.adopted]).toEqual(['old', 'new', ['new'], ['a>new']])
  })

  it('do not keep a process whose filters have changed', async () => {
    const t = await updatedWithSession({ deny: { tools: ['work'], resources: [], prompts: [] } })
    expect(t.commands()).toEqual(['new'])
  })

  it('get their process back in a rollback', async () => {
    const t = await updatedWithSession()
    t.run('old', { gate: { healthyMs: 0, rollout: null } })
    await t.pass(6000)
    expect([t.events('replica-reinstated').length, t.processes.spawns, t.commands()]).toEqual([1, 2, ['old']])
  })

  it('keep a replica that has moved until the last one ends', async () => {
    const t = await serving()
    t.pin('a')
    t.call({ session: 'a' })
    t.replica.command({ kind: 'retire', limitMs: Infinity })
    await t.pass(100_000)
    expect(t.state.published.status).toBe('ready')
    t.replicas.sessionsEnded(['a'])
    await t.pass(400)
    expect([t.state.published, t.commands()]).toEqual([null, []])
  })
})

describe('sleep', () => {
  it('accepts calls throughout, also while a slow process wakes', async () => {
    const t = simulatedReplica()
    t.run('slow', { idleMs: 1000 })
    await t.pass(16_500)
    const ping = t.call({ method: 'ping' })
    expect([t.commands(), t.state.current.phase]).toEqual([[], 'sleeping'])
    const calls = [t.call(), t.call()]
    await t.pass(15_200)
    expect([ping, ...calls].map(({ ended }) => ended)).toEqual(['result', 'slow', 'slow'])
    expect([t.published.slice(1), t.processes.spawns]).toEqual([['ready', 'ready: sleeping', 'ready'], 2])
  })

  it('waits for calls and for clients that would lose state', async () => {
    const t = await serving('old', { idleMs: 1000 })
    t.call({ ms: 3000 })
    await t.pass(3900)
    t.processes.holdsState = true
    await t.pass(5000)
    expect(t.published).toEqual([])
    t.processes.holdsState = false
    await t.pass(600)
    expect(t.published).toEqual(['ready: sleeping'])
  })
})

describe('a removal', () => {
  it('refuses new calls at once, lets those in flight finish, and publishes its reason', async () => {
    const t = await serving()
    const inFlight = t.call({ ms: 2000 })
    t.replica.command({ kind: 'remove', reason: 'moved' })
    const late = t.call()
    await t.pass(2200)
    expect([inFlight.ended, late.ended]).toEqual(['old', 'not-sent: server s does not run on this node'])
    expect([t.published, t.state.instances.size]).toEqual([['failed: moved'], 0])
  })

  it('kills a process that outlives its lease, and starts the next one only then', async () => {
    const t = await serving('stubborn', { epoch: 1 })
    t.replica.command({ kind: 'remove', reason: null, lease: { leftMs: 500, killAfterMs: 1000 } })
    t.run('new', { epoch: 2 })
    await t.pass(1400)
    expect(t.commands()).toEqual(['stubborn'])
    await t.pass(200)
    expect(t.commands()).toEqual(['new'])
  })
})

it('does not give callers the last words of a process that has served others', () => {
  expect(reasonForCallers('server s exited with code 1; its last words: no row for alice')).toBe(
    'server s exited with code 1',
  )
  expect(reasonForCallers(badExit)).toBe(badExit)
})
