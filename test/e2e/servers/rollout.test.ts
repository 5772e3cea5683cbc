import path from 'node:path'
import { expect, it } from 'vitest'
import { api, call, editConfig, hostsOf, serverWhen } from '../server-api.ts'
import {
  add,
  after,
  cli,
  cluster,
  crashing,
  echo,
  n1,
  n2,
  n3,
  quorate,
  remove,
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
