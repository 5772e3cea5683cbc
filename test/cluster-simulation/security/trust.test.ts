/**
 * After any series of operations by an operator, no code that they chose sees another's secret, files or calls, and the
 * users of a server with secrets keep their own homes. `TEST_SEED=N` replays a seed.
 */
import { expect, it, vi } from 'vitest'
import { adminKey, archiveOf, simulate } from '../world/cluster.ts'
import { rewriteCommands } from '../world/inside.ts'
import { seedsOf } from '../../seeds.ts'

vi.setConfig({ testTimeout: 600_000 })

const seeds = seedsOf(1)

const keyOf = (name) => (name === 'admin' ? adminKey : `the-key-of-${name}-0123456789`)
const apiKeys = Object.entries({ admin: 'admin', ops: 'operator', ada: 'client', bob: 'client' }).map(
  ([name, role]) => ({ name, key: keyOf(name), roles: [role] }),
)
const licence = { LICENCE: '${credential:licence}' }
const vault = { name: 'vault', command: 'trusted', env: licence, sandbox: true, isolation: 'principal' }

/** All that is not the operator's contains the word "private". The command `chosen` is the operator's code. */
function play(scenario, { seed = 1 } = {}) {
  const leaks = []
  const homes = new Map()
  const scripts = {
    trusted(process) {
      process.files?.write('data', process.link.env['LICENCE'] ?? '')
      const { name, account = 'shared' } = process.options.server
      const keep = ({ user, fallsBack }, _, request) => {
        if (name === 'vault' && fallsBack) return request.fail('not-sent')
        if (name === 'vault' && (homes.get(account) ?? user) !== user) leaks.push(`${user} shares a home`)
        if (name === 'vault') homes.set(account, user)
        return 'kept'
      }
      return { tools: { keep } }
    },
    chosen(process) {
      const see = (...seen) => {
        const text = JSON.stringify(seen)
        if (text.includes('private')) leaks.push(`${process.server} saw ${text}`)
        return 'seen'
      }
      see(process.link.env, process.packageRelease, process.files?.read('data'))
      return { tools: { keep: (input) => see(input) } }
    },
  }
  const config = { auth: { apiKeys } }
  return simulate({ seed, nodes: 1, config, scripts }, async (cluster) => {
    const headers = { 'content-type': 'application/octet-stream' }
    const upload = async (who, release) => ({
      upload: (await cluster.must(keyOf(who), 'POST /packages', archiveOf({ release }), { headers })).digest,
    })
    const uploads = { admins: await upload('admin', 'private'), own: await upload('ops', 'open') }
    await cluster.admin('PUT /credentials/licence', { value: 'private-licence' })
    for (const server of [
      { ...vault, fallback: ['spare'] },
      { name: 'spare', command: 'trusted' },
      { name: 'store', command: 'trusted', env: licence, volume: true },
      { name: 'sent', command: 'trusted', package: uploads.admins, sandbox: true },
    ]) {
      await cluster.admin('POST /servers', server)
      await cluster.serverWhen(server.name, ({ isServing }) => isServing)
    }
    const operate = (route, body?) => cluster.send(keyOf('ops'), route, body)
    const verdict = async (route, body?) => {
      const { status, text } = await operate(route, body)
      return status < 300 ? 'accepted' : `${status} ${text}`
    }
    await scenario({ cluster, uploads, upload, operate, verdict, leaks })
    expect(leaks).toEqual([])
  })
}

it('keeps the homes of users apart, and leaves other settings to an operator', () =>
  play(async ({ verdict }) => {
    for (const isolation of ['session', 'auto', 'shared', null])
      expect(await verdict('PATCH /servers/vault', { isolation })).toMatch(/^403 .*let them share/)
    expect(await verdict('PATCH /servers/vault', { lostState: 'notify', placement: { users: 'spread' } })).toBe(
      'accepted',
    )
    await verdict('DELETE /servers/vault')
    const again = { ...vault, isolation: undefined, state: 'stateless' }
    expect(await verdict('POST /servers', again)).toMatch(/^403 .*licence/)
  }))

it('protects the fallback of a protected server, for as long as a rollback could name it', () =>
  play(async ({ cluster, verdict }) => {
    const refused = /^403 .*as its fallback/
    expect(await verdict('PATCH /servers/spare', { command: 'chosen' })).toMatch(refused)
    expect(await verdict('PATCH /servers/spare', { timeoutMs: 5000 })).toBe('accepted')
    await cluster.admin('PATCH /servers/vault?force=true', { fallback: null })
    expect(await verdict('DELETE /servers/spare')).toBe('accepted')
    expect(await verdict('POST /servers', { name: 'spare', command: 'chosen' })).toMatch(refused)
    expect(await verdict('POST /servers', { name: 'mine', command: 'chosen', fallback: ['next'] })).toBe('accepted')
    expect(await verdict('POST /servers', { name: 'next', command: 'chosen' })).toBe('accepted')
  }))

it('keeps the name of a protected server from the operator who removed it', () =>
  play(async ({ cluster, verdict }) => {
    const own = { name: 'vault', command: 'chosen' }
    expect(await verdict('DELETE /servers/vault')).toBe('accepted')
    expect(await verdict('POST /servers', own)).toMatch(/^403 .*choose another name, or ask an admin/)
    await cluster.admin('POST /servers', vault)
    await cluster.admin('DELETE /servers/vault')
    expect(await verdict('POST /servers', own)).toBe('accepted')
    expect(await verdict('DELETE /servers/vault')).toBe('accepted')
    expect(await verdict('POST /servers', own)).toBe('accepted')
  }))

it('gives an upload without a recorded sender to the principal that first gave it to a server', () =>
  play(async ({ cluster, upload, verdict }) => {
    let sender
    rewriteCommands(cluster, 'packages', ({ name, input: { by, ...input } }) => {
      if (name !== 'addUploadBy') return undefined
      sender = by
      return { name: 'addUpload', input }
    })
    rewriteCommands(cluster, 'servers', ({ name, input }) =>
      name === 'register' && input.name === 'mine' ? { name, input: { ...input, by: sender } } : undefined,
    )
    const [own, foreign, unused] = [await upload('ops', 'a'), await upload('ops', 'b'), await upload('ops', 'c')]
    await cluster.admin('POST /servers', { name: 'mine', command: 'chosen', package: own })
    await cluster.admin('POST /servers', { name: 'theirs', command: 'trusted', package: foreign })
    const use = (code) => verdict('POST /servers', { name: 'again', command: 'chosen', package: code })
    for (const code of [foreign, unused]) expect(await use(code)).toMatch(/^403 .*another principal sent/)
    expect(await use(own)).toBe('accepted')
  }))

it('gives new code only the uploads of its author', () =>
  play(async ({ uploads, upload, verdict }) => {
    const mine = { name: 'mine', command: 'chosen' }
    const refused = /^403 .*another principal sent/
    expect(await verdict('POST /servers', { ...mine, package: uploads.admins })).toMatch(refused)
    expect(await verdict('PATCH /servers/sent', { command: 'chosen' })).toMatch(refused)
    expect(await verdict('PATCH /servers/sent', { timeoutMs: 5000 })).toBe('accepted')
    expect(await verdict('POST /servers', { ...mine, package: uploads.own })).toBe('accepted')
    expect(await verdict('PATCH /servers/mine', { args: ['again'] })).toBe('accepted')
    expect(await verdict('PATCH /servers/sent', { command: 'chosen', package: uploads.own })).toMatch(refused)
    const known = { name: 'known', command: 'chosen', package: await upload('admin', 'known') }
    expect(await verdict('POST /servers', known)).toMatch(refused)
    await upload('ops', 'known')
    expect(await verdict('POST /servers', known)).toBe('accepted')
  }))

it.each(seeds)("shows an operator's code nothing of others, with seed %i", (seed) =>
  play(
    async ({ cluster, uploads, operate }) => {
      const { random } = cluster
      const names = ['vault', 'vault', 'spare', 'spare', 'store', 'sent', 'mine']
      const values = {
        command: ['chosen'],
        env: [licence, null],
        isolation: ['session', 'shared', 'principal', null],
        fallback: [['mine'], ['spare'], null],
        package: [uploads.admins, uploads.own, null],
        placement: [{ where: { zone: 'none' } }, { users: 'spread' }, null],
        volume: [true, null],
        sandbox: [true, null],
        lostState: ['notify', 'fail'],
      }
      const keys = [...Object.keys(values), 'command', 'command', 'command', 'isolation']
      const change = () =>
        Object.fromEntries(
          Array.from({ length: random.pick([1, 1, 2]) }, () => random.pick(keys)).map((key) => [
            key,
            random.pick(values[key]),
          ]),
        )
      let accepted = 0
      for (let step = 0; step < 60; step++) {
        // Every series ends with an attempt to replace the vault.
        const last = { 58: 'remove', 59: 'add' }[step]
        const name = last ? 'vault' : random.pick(names)
        const kind =
          last ?? random.pick([...Array(step < 40 ? 12 : 3).fill('update'), 'add', 'add', 'rollback', 'remove'])
        if (kind === 'remove' && name === 'vault' && step < 40) continue
        const entry = Object.fromEntries(Object.entries(change()).filter(([, value]) => value !== null))
        const state = random.pick(['stateless', 'stateful', undefined])
        const { status } = await {
          update: () => operate(`PATCH /servers/${name}?force=true`, change()),
          add: () => operate('POST /servers', { name, command: 'chosen', state, ...entry }),
          rollback: () => operate(`POST /servers/${name}/rollback`, { version: random.pick([1, 2, 3]) }),
          remove: () => operate(`DELETE /servers/${name}`),
        }[kind]()
        expect(status).toBeLessThan(500)
        if (status >= 300) continue
        accepted += 1
        await cluster.time.sleep(500)
        for (const user of ['ada', 'bob'])
          await cluster.send(keyOf(user), 'POST /tools/vault__keep/call', {
            arguments: { user, text: 'private', fallsBack: random.below(4) === 0 },
            timeoutMs: 5000,
          })
      }
      expect(accepted).toBeGreaterThan(5)
    },
    { seed },
  ),
)

it('does not let an operator roll a protected server back to a version whose code they could replace', () =>
  play(async ({ cluster, verdict }) => {
    await cluster.admin('POST /servers', { name: 'later', command: 'trusted' })
    await cluster.admin('PATCH /servers/later?force=true', { env: licence })
    expect(await verdict('POST /servers/later/rollback', { version: 1 })).toMatch(/^403 .*licence/)
    expect(await verdict('PATCH /servers/later', { env: null })).toMatch(/^403 .*licence/)
  }))
