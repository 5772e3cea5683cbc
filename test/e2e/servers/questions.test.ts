import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { expect, it, onTestFinished } from 'vitest'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { fixturePath } from '../../fixtures/fixture-process.ts'
import { expectTwoUsersAsked, withStatelessServer } from './asking-users.ts'

it('lets a stateless server on the TypeScript SDK ask two users, also after its node was killed', () =>
  expectTwoUsersAsked([process.execPath, fixturePath('careful'), 'legacy']))

it('takes the default back, with a warning, from a new server that allows only one process', async () => {
  const folder = mkdtempSync(`${tmpdir()}/quorate-lock-`)
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const locking = async (): Promise<string[]> => {
    const [port] = await freePorts(1)
    writeFileSync(`${folder}/${port}.cjs`, `require('net').createServer().listen(${port}, '127.0.0.1').unref()`)
    return ['--require', `${folder}/${port}.cjs`, fixturePath('careful'), 'legacy']
  }
  const { cluster, quorate, show, connect } = await withStatelessServer(
    ['ann'],
    [process.execPath, ...(await locking())],
  )
  expect((await show()).definition.questions).toBe(false)
  expect(await (await connect('ann', cluster.node('n1'))).call('client')).toBe('quorate')

  const add = async (name: string, ...flags: string[]) =>
    quorate('server', 'add', name, '--stateless', '--json', ...flags, '--', process.execPath, ...(await locking()))
  const warning = /^warning: server \w+ gets "questions: false".*EADDRINUSE.*questions=true/m
  const added = await add('added')
  expect(added).toMatchObject({ code: 0, stderr: expect.stringMatching(warning) })
  expect(JSON.parse(added.stdout)).toMatchObject({ isServing: true, notes: [expect.stringContaining('cannot ask')] })
  expect(JSON.parse((await add('asked', '--set', 'questions=true')).stdout).definition.questions).toBe(true)
  const problems = async () => JSON.parse((await quorate('server', 'show', 'asked', '--json')).stdout).problems
  await expect
    .poll(problems, { timeout: 60_000 })
    .toMatchObject([{ message: expect.stringMatching(/allows only one process.*EADDRINUSE.*cannot ask/) }])

  const declared = { command: process.execPath, args: await locking(), state: 'stateless' }
  writeFileSync(`${folder}/cluster.json`, JSON.stringify({ mcpServers: { declared } }))
  const applied = await quorate('apply', `${folder}/cluster.json`, '--json')
  expect(applied).toMatchObject({ code: 0, stderr: expect.stringMatching(warning) })
  expect(JSON.parse(applied.stdout).warnings).toContainEqual(expect.stringContaining('gets "questions: false"'))
  expect(await quorate('apply', `${folder}/cluster.json`, '--check')).toMatchObject({ code: 0 })
})

it(
  'writes the key with "server update --stateless", but not with a plain change of the isolation',
  { tags: ['soak'] },
  async () => {
    const { quorate, show } = await withStatelessServer([], [process.execPath, fixturePath('asking')])
    const questionsAfter = async (...flags: string[]) => {
      expect(await quorate('server', 'update', 'files', ...flags)).toMatchObject({ code: 0 })
      return (await show()).definition.questions ?? null
    }
    expect(await questionsAfter('--stateful', '--set', 'rollout.healthyMs=100')).toBe(true)
    expect(await questionsAfter('--set', 'isolation=shared')).toBeNull()
    expect((await quorate('server', 'update', 'files', '--stateless')).stderr).toContain('get a second process')
    expect((await show()).definition.questions).toBe(true)
    expect(await questionsAfter('--stateless', '--set', 'questions=false')).toBe(false)
    expect(await questionsAfter('--stateless')).toBe(false)
  },
)

it('gives 50 users a process each only once the server has asked', { tags: ['soak'] }, async () => {
  const names = Array.from({ length: 50 }, (_, index) => `user${index}`)
  const { cluster, show, connect } = await withStatelessServer(names, [process.execPath, fixturePath('asking')])
  const users = await Promise.all(names.map((name, index) => connect(name, cluster.nodes[index % 3])))
  const processesAfter = async (callers: typeof users, tool: string): Promise<number> => {
    for (const user of callers) expect(await user.call(tool)).not.toMatch(/^failed/)
    return (await show()).processes.running
  }
  expect(await processesAfter(users, 'log')).toBe(2)
  expect(await processesAfter([await connect('user0', cluster.nodes[0], { capabilities: {} })], 'log')).toBe(2)
  // The fixture's tool succeeds even if its question is refused.
  await users[0].call('ask')
  // The process that the users have shared stops later, when it is idle.
  expect(await processesAfter(users, 'ask')).toBe(52)
  expect(users.map(({ heard }) => heard.filter((text) => text === 'Who are you?').length)).toEqual(names.map(() => 1))
})
