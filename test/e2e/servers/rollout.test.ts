import { readFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { waitFor } from '../../wait.ts'
import { api, call, editConfig, fixture, hostsOf, pidOf, serverWhen } from '../server-api.ts'
import {
  add,
  after,
  cli,
  cluster,
  crashing,
  echo,
  fixtures,
  n1,
  n2,
  n3,
  quorate,
  remove,
  session,
  startNodes,
  soak,
  underLoad,
  update,
  variablesOf,
} from './rollout-cluster.ts'

it('previews a rollback, and refuses a change that is based on an earlier definition', async () => {
  await add('edited', { placement: { replicas: 1 } })
  const { revision } = (await api(n2, 'GET /servers/edited')).body
  const patch = (value) => api(n2, `PATCH /servers/edited?ifRevision=${revision}`, { metadata: { by: value } })
  const answers = await Promise.all([patch('first'), patch('second')])
  expect(answers.map(({ status }) => status).sort((a, b) => a - b)).toEqual([200, 412])
  await serverWhen(n2, 'edited', ({ rollout }) => rollout.status === 'complete')
  expect((await api(n3, `POST /servers/edited/rollback?ifRevision=${revision}`, {})).status).toBe(412)
  const preview = await cli('rollback', 'edited', '--dry-run')
  expect(preview.stdout).toContain('metadata')
  expect(preview.stderr).toContain('would return to version 1')
  expect((await api(n1, 'GET /servers/edited')).body).toMatchObject({
    version: 2,
    metadata: answers.find(({ status }) => status === 200).body.definition.metadata,
  })
  await remove('edited')
})

it('rolls back a URL that is wrong or fails its health check', soak, async () => {
  const [good, sick] = [await fixtures.http(), await fixtures.http()]
  fixtures.override(sick.pid, { health: 500 })
  await add('web', { command: undefined, args: undefined, url: good.url, healthCheck: { method: 'http' } }, 3)
  const unhealthy = await update('web', { url: sick.url })
  expect(unhealthy.rollout).toMatchObject({ status: 'rolled-back', reason: expect.stringContaining('health check') })
  process.kill(sick.pid, 'SIGKILL')
  expect((await update('web', { url: sick.url })).rollout.status).toBe('rolled-back')
  expect((await call(n3, 'web__read')).body.result.structuredContent.pid).toBe(good.pid)
  await remove('web')
})

it('stops an exclusive server first, and gives it its old version back on failure', async () => {
  // The lock file exists while a process runs, so an overlap would fail the update.
  const lock = JSON.stringify(path.join(cluster.dir, 'lock'))
  const args = after(
    `fs.writeFileSync(${lock}, '', { flag: 'wx' }); process.on('exit', () => fs.rmSync(${lock})); process.on('SIGTERM', () => process.exit())`,
  )
  await add('only', { args, placement: { exclusive: true } })
  const good = await underLoad('only', () => update('only', { env: { SECOND: '1' } }))
  expect([good.result.rollout.status, good.pids.size]).toEqual(['complete', 2])
  const bad = await underLoad('only', () => cli('update', 'only', '--', echo.command, ...crashing))
  expect(bad.result).toMatchObject({ stdout: expect.stringMatching(/^only\tready/) })
  expect(bad.result.stderr).toMatch(/unknown flag --prot[^]*back at version 2/)
  expect(await variablesOf('only')).toContain('SECOND')
  await remove('only')
})

it('keeps the old process when a reloaded file cannot start, and replaces it when it can', async () => {
  const reload = async (entry: object) => {
    editConfig(n1, (config) => ((config.mcpServers ??= {}).filed = entry))
    expect((await api(n1, 'POST /config/reload')).status).toBe(200)
  }
  await reload(echo)
  for (const node of cluster.nodes) await hostsOf(node, 'filed')
  const { pids } = await underLoad('filed', async () => {
    await reload({ ...echo, args: crashing })
    const { rollout } = await serverWhen(n2, 'filed', (server) => server.rollout.stderr)
    expect(rollout).toMatchObject({ status: 'failed', stderr: ['unknown flag --prot'] })
  })
  expect(pids.size).toBe(1)
  await underLoad('filed', async () => {
    await reload({ ...echo, env: { FIXED: '1' } })
    await serverWhen(n2, 'filed', ({ rollout }) => rollout.status === 'none')
  })
  expect(await variablesOf('filed')).toContain('FIXED')
  await api(n1, 'PATCH /servers/filed', { disabled: true })
})

it.each([
  ['shared', {}],
  ['exclusive', { placement: { exclusive: true } }],
])('makes config reload fail if the new process fails (%s)', async (name, settings) => {
  const reload = (entry: object, ...flags: string[]) => {
    editConfig(n1, (config) => ((config.mcpServers ??= {})[name] = { ...echo, ...settings, ...entry }))
    return quorate(n1, 'config', 'reload', ...flags)
  }
  await reload({})
  await hostsOf(n1, name)
  const bad = await reload({ args: ['-e', `setTimeout(() => { ${crashing[1]} }, 500)`] })
  expect(bad).toMatchObject({ code: 1, stdout: `changed\t${name}\n` })
  expect(bad.stderr).toContain(`server ${name} still runs its previous definition on n1`)
  await hostsOf(n1, name)
  expect((await call(n1, `${name}__pid`)).status).toBe(200)
  expect(await quorate(n1, 'config', 'reload')).toMatchObject({ code: 1, stdout: '' })
  expect((await reload({ env: { FIXED: '1' } })).code).toBe(0)
  expect(await variablesOf(name)).toContain('FIXED')
  expect((await reload({ args: crashing }, '--no-wait')).code).toBe(0)
  editConfig(n1, (config) => delete config.mcpServers[name])
  await api(n1, 'POST /config/reload')
})

it('rebalances a read-only stdio server, but not the only replica of one that writes', async () => {
  const drained = [n2, n3]
  for (const node of drained) {
    await waitFor('the drain to start', async () => (await api(n1, `POST /nodes/${node.id}/drain`, {})).status < 300)
    await waitFor('the drain', async () => (await fetch(`${node.url}/readyz`)).status === 503)
  }
  const single = { ...echo, placement: { replicas: 1 } }
  const register = async (entry: { name: string }) => {
    await waitFor(
      'the registration',
      async () => (await api(n1, 'POST /servers', { ...single, ...entry })).status < 500,
    )
    expect(await hostsOf(n1, entry.name)).toEqual(['n1'])
  }
  for (const name of ['writer-a', 'writer-b']) await register({ name })
  const { tools } = (await api(n1, 'GET /tools')).body
  const own = tools.flatMap(({ name }) => (name.startsWith('writer-a__') ? [name.slice('writer-a__'.length)] : []))
  await register({ name: 'z-reader', tools: Object.fromEntries(own.map((tool) => [tool, { readOnly: true }])) })
  const pids = async () => [await pidOf(n1, 'writer-a'), await pidOf(n1, 'writer-b')]
  const before = await pids()
  for (const node of drained) await api(n1, `DELETE /nodes/${node.id}/drain`)
  await hostsOf(n1, 'z-reader', 1, 'n1')
  expect(await pids()).toEqual(before)
  for (const name of ['writer-a', 'writer-b', 'z-reader']) await remove(name)
})

describe('sessions', () => {
  it('stay on the old process during an update until they end, or until drainMs', async () => {
    await add('kept', { ...fixtures.stdio(), isolation: 'session', placement: { replicas: 1 } })
    const old = await session('kept')
    await api(n1, 'PATCH /servers/kept', { env: { A: '0' } })
    await serverWhen(n1, 'kept', ({ rollout }) => rollout.reason.includes('for sessions'))
    await api(n1, 'POST /servers/kept/rollback')
    // The old process is current again, so nothing is left to wait for.
    expect((await update('kept', { domains: ['undone'] })).rollout.status).toBe('complete')
    expect(await old.pid()).toBe(old.first)

    await api(n1, 'PATCH /servers/kept', { env: { A: '1' } })
    await serverWhen(n1, 'kept', ({ rollout }) => rollout.reason.includes('for sessions'))
    const fresh = await session('kept')
    expect(await old.pid()).toBe(old.first)
    await old.end()
    await serverWhen(n1, 'kept', ({ rollout }) => rollout.status === 'complete')
    expect(await fresh.pid()).toBe(fresh.first)

    expect((await update('kept', { env: { A: '2' }, rollout: { drainMs: 300 } })).rollout.status).toBe('complete')
    await expect(fresh.pid()).rejects.toThrow("lost this session's state")
    expect(await fresh.pid()).not.toBe(fresh.first)
    await fresh.end()
    await remove('kept')
  })

  it('outlive a rebalance and a drain, while new ones go to the replacement', async () => {
    await add('ballast', { placement: { replicas: 1, where: { node: 'n1' } } })
    await api(n1, 'POST /nodes/n3/drain', {})
    await waitFor('the drain', async () => (await fetch(`${n3.url}/readyz`)).status === 503)
    const moved = { name: 'moved', ...fixtures.stdio(), isolation: 'session', placement: { replicas: 2 } }
    // The drained node may be handing over leadership.
    await waitFor('the registration', async () => (await api(n1, 'POST /servers', moved)).status < 500)
    expect(await hostsOf(n1, 'moved', 2)).toEqual(['n1', 'n2'])
    const sessions = []
    while (new Set(sessions.map(({ host }) => host)).size < 2) sessions.push(await session('moved'))
    const expectIntact = async () => {
      for (const { pid, first } of sessions) expect(await pid()).toBe(first)
    }

    await api(n1, 'DELETE /nodes/n3/drain')
    await hostsOf(n1, 'moved', 3)
    for (let count = 0; count < 4; count += 1) sessions.push(await session('moved'))
    await expectIntact()
    expect(sessions.slice(-4).map(({ host }) => host)).not.toContain('n1')

    await api(n1, 'POST /nodes/n2/drain', {})
    await waitFor('the drain', async () => (await fetch(`${n2.url}/readyz`)).status === 503)
    await expectIntact()
    await api(n1, 'DELETE /nodes/n2/drain')
    // Once the planner has seen the node return, only the end of the sessions can finish the move.
    await serverWhen(n1, 'moved', ({ replicas }) => replicas.every(({ placement }) => !placement.includes('draining')))
    for (const { end } of sessions) await end()
    expect(await hostsOf(n1, 'moved', 2, 'n1')).toEqual(['n2', 'n3'])
    for (const name of ['moved', 'ballast']) await remove(name)
  })
})

it('forgets failed starts when the definition changes, so that a drain can move the replica', soak, async () => {
  await api(n1, 'POST /servers', { name: 'typo', ...echo, command: 'nodee', placement: { replicas: 1 } })
  await serverWhen(n1, 'typo', ({ replicas }) => replicas[0]?.placement.includes('no other node can take it'))
  expect((await cli('update', 'typo', '--', echo.command, ...echo.args)).code).toBe(0)
  const [host] = await hostsOf(n1, 'typo')
  await api(n1, `POST /nodes/${host}/drain`, {})
  await hostsOf(n1, 'typo', 1, host)
  await api(n1, `DELETE /nodes/${host}/drain`)
  await remove('typo')
})

it('moves an exclusive server without overlap, and back if it fails there', soak, async () => {
  const file = path.join(cluster.dir, 'epochs')
  const on = (node: string) => ({ exclusive: true, where: { node } })
  await add('lone', { ...fixture('heartbeat'), env: { HEARTBEAT_FILE: file }, placement: on('n1') })
  expect((await update('lone', { placement: on('n2') })).rollout.status).toBe('complete')
  expect((await update('lone', { args: crashing, placement: on('n3') })).rollout.status).toBe('rolled-back')
  await serverWhen(n1, 'lone', ({ replicas }) =>
    replicas.some(({ node, status }) => node === 'n2' && status === 'ready'),
  )
  const epochs = readFileSync(file, 'utf8').trim().split('\n').map(Number)
  expect(epochs).toEqual(epochs.toSorted((a, b) => a - b))
  expect(new Set(epochs).size).toBeGreaterThan(1)
  await remove('lone')
})

it('keeps the data of a volume through a good and a bad update', soak, async () => {
  const args = [path.resolve('node_modules/@modelcontextprotocol/server-memory/dist/index.js')]
  await add('memory', { args, env: { MEMORY_FILE_PATH: '${QUORATE_VOLUME}/memory.jsonl' }, volume: true })
  const entities = [{ name: 'kept-entity', entityType: 'test', observations: [] }]
  expect((await call(n1, 'memory__create_entities', { entities })).status).toBe(200)
  for (const [patch, status] of [
    [{ env: { A: '1' } }, 'complete'],
    [{ args: crashing }, 'rolled-back'],
  ] as const) {
    expect((await update('memory', patch)).rollout.status).toBe(status)
    expect(JSON.stringify(await call(n2, 'memory__read_graph'))).toContain('kept-entity')
  }
  await remove('memory')
})

it('verifies the update of a sleeping server', soak, async () => {
  await api(n1, 'POST /servers', { name: 'asleep', ...echo, placement: { replicas: 1, idleMs: 1000 } })
  await serverWhen(n1, 'asleep', ({ status }) => status === 'sleeping')
  expect((await update('asleep', { args: crashing })).rollout.status).toBe('rolled-back')
  expect((await update('asleep', { env: { AWAKE: '1' }, rollout: { healthyMs: 2000 } })).rollout.status).toBe(
    'complete',
  )
  expect(await variablesOf('asleep')).toContain('AWAKE')
  await remove('asleep')
})

it('finishes a rollout after the leader is killed', async () => {
  await add('all', { rollout: { healthyMs: 1000 } }, 3)
  const leader = cluster.node(await cluster.leader())
  const other = cluster.nodes.find((node) => node !== leader)
  await api(other, 'PATCH /servers/all', { env: { AFTER: '1' } })
  await serverWhen(other, 'all', ({ rollout }) => rollout.total === 3)
  await leader.kill('SIGKILL')
  const { rollout } = await serverWhen(other, 'all', (server) => server.rollout.status !== 'running')
  expect(rollout).toMatchObject({ status: 'complete', updated: 2 })
  expect(JSON.stringify(await call(other, 'all__environment'))).toContain('AFTER')
  await leader.restart()
  await hostsOf(other, 'all', 3)
  expect(await cluster.stop()).toEqual([])
})

it('replaces at once below feature level 3, and protects the same server after the upgrade', soak, async () => {
  await cluster.stop()
  const env = { QUORATE_CLUSTER_FEATURE_LEVEL_MAX: '2' }
  await startNodes({ nodes: 1, env })
  await add('old', { rollout: undefined })
  expect((await api(n1, 'PATCH /servers/old', { env: { AT_ONCE: '1' } })).body.rolloutId).toBeNull()
  expect(await variablesOf('old')).toContain('AT_ONCE')
  for (const [route, body] of [
    ['POST /servers/old/rollback', {}],
    ['POST /servers/old/restart', { rolling: true }],
    ['PATCH /servers/old', { rollout: {} }],
  ] as const)
    expect((await api(n1, route, body)).body.error.code).toBe('upgrade-required')
  expect((await api(n1, 'POST /upgrade/finalize', {})).status).toBe(200)
  expect(await update('old', { args: crashing })).toMatchObject({ version: 1, rollout: { status: 'rolled-back' } })
})
