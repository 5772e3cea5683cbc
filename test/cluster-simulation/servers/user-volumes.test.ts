/** Each user of a server has a volume, which follows that user. The server keeps a list of notes in one file. */
import { describe, expect, it } from 'vitest'
import { readLeaseWaitMs } from '../../../src/features/servers/placement/leases.ts'
import { leavesFilesBehind } from '../../../src/model/server/volume.ts'
import {
  adminKey,
  isolate,
  newestParts,
  onCommand,
  registryState,
  restoreBackup,
  simulate,
  userVolumesState,
} from '../world/cluster.ts'

const scripts = {
  async notes(process) {
    const { machine, link, options } = process
    if (link.env.BAD) throw new Error('no such module')
    await process.sleep(200)
    const home = `${machine.parts.programs.homeOf(options.server)}/notes`
    const { system } = machine.disk
    // A sandbox has a home even if the server writes nothing.
    if (!process.files && options.server.sandbox) system.mkdir(machine.parts.programs.homeOf(options.server))
    const files = process.files ?? {
      read: () => system.find(home)?.content.toString(),
      write: (_, text) => system.put(home, text),
    }
    const read = () => files.read('notes') ?? ''
    if (link.env.REJECTS && read().includes(link.env.REJECTS)) throw new Error(`cannot parse "${read()}"`)
    async function add({ note, ms = 0 }) {
      await process.sleep(ms)
      files.write('notes', `${read()} ${note}`.trim())
      return read()
    }
    return {
      tools: { add, read, clear: () => (files.remove('notes'), ''), where: () => `${machine.id} ${link.env.VERSION}` },
      listings: Object.fromEntries(['read', 'where'].map((tool) => [tool, { annotations: { readOnlyHint: true } }])),
      onStop: () => link.env.SAVES_AT_EXIT && read() !== '' && files.write('notes', `${read()} bye`),
    }
  },
}

const ofUsers = { home: true, per: 'principal' }
const plain = {
  command: 'notes',
  env: { VERSION: '1' },
  isolation: 'principal',
  lostState: 'notify',
  placement: { users: 'spread', replicas: 1 },
  rollout: { healthyMs: 200 },
}

function scenario(entry, play, options = {}) {
  return simulate({ scripts, ...options }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 's', ...plain, volume: ofUsers, ...entry })
    await cluster.serverWhen('s', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 3)
    async function hire(name, more = {}) {
      const { key } = await cluster.admin('POST /keys', { name, roles: ['client'], ...more })
      await cluster.time.sleep(300)
      async function send(tool, input = {}, through?) {
        const { body } = await cluster.send(key, `POST /tools/s__${tool}/call`, { arguments: input }, through)
        // A drained node sends its clients to another.
        const isSentOn = through === undefined && /is drained; send the request/.test(body.error?.message)
        return isSentOn ? send(tool, input) : body
      }
      const call = async (...request) => {
        const { result, error } = await send(...request)
        return error ? `${error.code}: ${error.message}` : result.content[0].text
      }
      const host = async () => cluster.machine((await call('where')).split(' ')[0])
      return { key, send, call, host, add: (note) => call('add', { note }) }
    }
    async function update(patch, status = 'complete') {
      const { rolloutId } = await cluster.admin('PATCH /servers/s', patch)
      await cluster.serverWhen('s', ({ rollout, updating }) => {
        return rollout.id === rolloutId && rollout.status === status && !updating
      })
    }
    const parts = newestParts(cluster)
    const records = () => parts().cluster.module(userVolumesState).tables.volumes.values()
    await play({ cluster, hire, update, records, owners: () => records().map(({ user }) => user.principal) })
    expect(cluster.lines.filter(({ event }) => event === 'volume-failed')).toEqual([])
  })
}

/**
 * Each user adds notes, one after another, until the work is done. Returns the answers that are not the user's whole
 * list.
 */
async function whileWriting(cluster, users, work) {
  const state = { isOver: false }
  const wrong = []
  const loops = users.map(async (user, index) => {
    const notes = (await user.call('read')).split(' ').filter(Boolean)
    while (!state.isOver) {
      notes.push(`${index}.${notes.length}`)
      const answer = await user.call('add', { note: notes.at(-1), ms: 100 })
      if (answer !== notes.join(' ')) wrong.push(answer)
      await cluster.time.sleep(150)
    }
  })
  await cluster.time.sleep(1500)
  await work()
  await cluster.time.sleep(2000)
  state.isOver = true
  await Promise.all(loops)
  return wrong
}

const reasonsOf = ({ replicas }) => replicas.map(({ reason }) => reason).filter(Boolean)
const team = (hire, count) => Promise.all(Array.from({ length: count }, (_, index) => hire(`user${index}`)))

describe('a volume follows its user', () => {
  it('through a kill, with a lost-state notification that says so, and stays apart from the others', () =>
    scenario({}, async ({ cluster, hire }) => {
      const [ada, bob] = [await hire('ada'), await hire('bob')]
      expect([await ada.add('a1'), await bob.add('b1')]).toEqual(['a1', 'b1'])
      const first = await ada.host()
      first.kill()
      await cluster.time.sleep(8000)
      const { result } = await ada.send('add', { note: 'a2' })
      expect(result.content.map(({ text }) => text)).toEqual([
        'a1 a2',
        expect.stringMatching(/stored in your volume\.$/),
      ])
      await first.start()
      await cluster.time.sleep(5000)
      expect([await ada.call('read'), await bob.call('read')]).toEqual(['a1 a2', 'b1'])
    }))

  it("at once after a kill, and starts the next process while it waits out the old node's lease", () =>
    scenario({}, async ({ cluster, hire }) => {
      const ada = await hire('ada')
      await ada.add('a1')
      const first = await ada.host()
      await cluster.time.sleep(3000)
      let claimedAt
      onCommand(cluster, userVolumesState, ({ name }) => name === 'claim' && (claimedAt ??= cluster.time.elapsed))
      const killedAt = cluster.time.elapsed
      first.kill()
      await cluster.time.sleep(10)
      expect(await ada.add('a2')).toBe('a1 a2')
      // Gossip needs one probe of a second to suspect the node, and the process needs 200 ms to start.
      expect(claimedAt - killedAt).toBeLessThan(1400)
      expect(cluster.time.elapsed - claimedAt).toBeGreaterThanOrEqual(readLeaseWaitMs)
      expect(cluster.time.elapsed - claimedAt).toBeLessThan(readLeaseWaitMs + 200)
    }))

  it('through an update, a failed update and a drain during an update, and no call fails', () =>
    scenario({}, async ({ cluster, hire, update }) => {
      const users = await team(hire, 6)
      const wrong = await whileWriting(cluster, users, async () => {
        await update({ env: { VERSION: '2' } })
        await update({ env: { BAD: '1' } }, 'rolled-back')
        await Promise.all([update({ env: { VERSION: '3' } }), cluster.admin('POST /nodes/n2/drain', {})])
        await cluster.waitFor(
          'the drain',
          async () => (await cluster.admin('GET /members')).members[1].draining === 'drained',
          30_000,
        )
      })
      expect(wrong).toEqual([])
      for (const user of users) expect(await user.call('where')).toMatch(/^n[13] 3$/)
    }))

  it('through a stop of the leader, with one new process', () =>
    scenario({}, async ({ cluster, hire, records }) => {
      const users = await team(hire, 8)
      const leader = cluster.machine((await cluster.admin('GET /raft')).leader)
      const stop = () => cluster.time.sleep(1500).then(() => leader.terminate())
      expect(await whileWriting(cluster, users, stop)).toEqual([])
      expect(Math.max(...records().map(({ epoch }) => epoch))).toBe(2)
    }))

  it('through a drain that meets a long call', () =>
    scenario({}, async ({ cluster, hire }) => {
      const ada = await hire('ada')
      const { id } = await ada.host()
      const long = ada.call('add', { note: 'slow', ms: 25_000 })
      await cluster.time.sleep(500)
      await cluster.admin(`POST /nodes/${id}/drain`, {})
      await cluster.time.sleep(2000)
      expect(await Promise.all([long, ada.add('next')])).toEqual(['slow', 'slow next'])
    }))

  it('through evictions', () =>
    scenario({ isolatedMax: 1 }, async ({ cluster, hire }) => {
      const users = await team(hire, 7)
      for (const round of ['x', 'y']) for (const [index, user] of users.entries()) await user.add(round + index)
      for (const [index, user] of users.entries()) expect(await user.call('read')).toBe(`x${index} y${index}`)
      expect(cluster.lines.some(({ event }) => event === 'process-evicted')).toBe(true)
    }))

  it('through a restore', () =>
    scenario({}, async ({ cluster, hire }) => {
      const ada = await hire('ada')
      await ada.add('a1')
      await restoreBackup(cluster)
      await cluster.serverWhen('s', ({ isServing }) => isServing)
      expect(await ada.add('a2')).toBe('a1 a2')
    }))

  it('through a stop of all nodes, with what its process saved last, even if its node starts late', () =>
    scenario({ env: { SAVES_AT_EXIT: '1' } }, async ({ cluster, hire }) => {
      const ada = await hire('ada')
      await ada.add('a1')
      const host = await ada.host()
      const repairs = cluster.machines.map(({ id }) => isolate(cluster, id))
      await Promise.all(cluster.machines.map((machine) => machine.terminate()))
      for (const repair of repairs) repair()
      for (const machine of cluster.machines) machine.cutPower()
      await Promise.all(cluster.machines.map((machine) => machine !== host && machine.start()))
      await cluster.serverWhen('s', ({ isServing }) => isServing)
      cluster.time.after(10_000, () => host.start())
      expect(await ada.call('read')).toBe('a1 bye')
    }))

  it('with a personal account and a package', () =>
    scenario(
      { command: 'npx', args: ['-y', 'notes'], package: true, env: { VERSION: '1', KEY: '${personal:token}' } },
      async ({ cluster, hire, update }) => {
        const users = await team(hire, 3)
        for (const { key } of users) await cluster.must(key, 'PUT /credentials/token?personal=true', { value: key })
        expect(await whileWriting(cluster, users, () => update({ env: { VERSION: '2' } }))).toEqual([])
        const before = await users[0].call('read')
        await cluster.must(users[0].key, 'PUT /credentials/token?personal=true', { value: 'another-token' })
        expect(await users[0].call('read')).toBe(before)
      },
    ))
})

it('lets a node that is cut off neither commit nor answer from old files', () =>
  scenario({}, async ({ cluster, hire }) => {
    const ada = await hire('ada')
    await ada.add('a1')
    const host = await ada.host()
    const other = cluster.machines.find((machine) => machine !== host)
    const repair = isolate(cluster, host.id)
    await cluster.waitFor(
      'a write',
      async () => (await ada.call('add', { note: 'a2' }, { machine: other })) === 'a1 a2',
    )
    expect(await ada.call('read', {}, { machine: host })).toMatch(/^server-unavailable/)
    expect(await ada.call('add', { note: 'lost' }, { machine: host })).toMatch(/^server-unavailable/)
    repair()
    await cluster.time.sleep(10_000)
    for (const machine of cluster.machines) expect(await ada.call('read', {}, { machine })).toBe('a1 a2')
    expect(cluster.processesOf('s').filter(({ options }) => options.server.account)).toHaveLength(1)
  }))

describe('turning user volumes on', () => {
  const before = { volume: false, sandbox: true }

  it("stores each user's files, also of those who make no further call", () =>
    scenario(before, async ({ cluster, hire, update, records }) => {
      const [resting, ...working] = await team(hire, 4)
      await resting.add('old')
      const host = await resting.host()
      await cluster.time.sleep(1000)
      expect(await whileWriting(cluster, working, () => update({ volume: ofUsers }))).toEqual([])
      await cluster.waitFor('four volumes', () => records().filter(({ bytes }) => bytes > 0).length === 4)
      host.kill()
      await cluster.time.sleep(8000)
      expect(await resting.call('read')).toBe('old')
    }))

  it('stores those of a user whose process has ended long ago', () =>
    scenario(
      { ...before, placement: { ...plain.placement, idleMs: 5000 } },
      async ({ cluster, hire, update, owners }) => {
        await (await hire('ada')).add('old')
        await hire('bob')
        await cluster.waitFor('sleep', () => cluster.processesOf('s').length === 0)
        await update({ volume: ofUsers })
        await cluster.waitFor('her volume', () => owners().length > 0)
        expect(owners()).toEqual(['key:ada'])
      },
    ))

  it("prefers a user's present files to those that a move has left behind", () =>
    scenario(before, async ({ cluster, hire, update }) => {
      const ada = await hire('ada')
      await ada.add('old')
      const host = await ada.host()
      await cluster.time.sleep(500)
      host.kill()
      await cluster.time.sleep(8000)
      await ada.add('new')
      await host.start()
      await cluster.time.sleep(10_000)
      await update({ volume: ofUsers })
      expect(await ada.call('read')).toBe('new')
    }))

  describe('after moves', () => {
    /** Ada writes each note on another node. Null stands for a node on which she only reads. */
    async function wander({ cluster, hire }, notes: (string | null)[]) {
      const ada = await hire('ada')
      const hosts = []
      for (const note of notes) {
        const drained = hosts.at(-1)
        if (drained) await cluster.admin(`POST /nodes/${drained.id}/drain`, {})
        await cluster.time.sleep(10_000)
        await (note === null ? ada.call('read') : ada.add(note))
        hosts.push(await ada.host())
      }
      for (const { id } of hosts.slice(0, -1)) await cluster.admin(`DELETE /nodes/${id}/drain`)
      await cluster.time.sleep(60_000)
      expect(new Set(hosts).size).toBe(notes.length)
      return { ada, hosts }
    }
    const resting = { ...before, placement: { ...plain.placement, idleMs: 20_000 } }

    it.for([before, resting])('says that the volume is empty, and where the files are (%#)', (entry) =>
      scenario(entry, async (world) => {
        const { ada, hosts } = await wander(world, ['old', null])
        await world.update({ volume: ofUsers })
        await world.cluster.time.sleep(5000)
        const { result } = await ada.send('add', { note: 'new' })
        expect(result.content.map(({ text }) => text)).toEqual(['new', expect.stringContaining('started empty')])
        await world.cluster.time.sleep(30_000)
        const { warnings } = await world.cluster.admin('GET /servers/s')
        expect(warnings).toEqual([expect.stringContaining(`a user has files on ${hosts[0].id} that are not in their`)])
      }),
    )

    it('does not call an empty home kept files', () =>
      scenario(before, async (world) => {
        const { ada, hosts } = await wander(world, ['old', null])
        hosts[0].kill()
        await world.cluster.time.sleep(30_000)
        await world.update({ volume: ofUsers })
        const { result } = await ada.send('add', { note: 'new' })
        expect(result.content.map(({ text }) => text)).toEqual(['new', expect.stringContaining('started empty')])
      }))

    it('names the files that were not taken, also on a node without a replica', () =>
      scenario(before, async (world) => {
        const { cluster, update } = world
        const { hosts } = await wander(world, ['old', 'new'])
        await update({ volume: ofUsers, placement: { users: null, where: { node: hosts[1].id } } })
        await cluster.time.sleep(30_000)
        const { warnings, replicas } = await cluster.admin('GET /servers/s')
        expect(replicas.map(({ node }) => node)).toEqual([hosts[1].id])
        expect(warnings).toEqual([expect.stringContaining(`a user has files on ${hosts[0].id} that are not in their`)])
      }))

    it('does not bring older files into a volume that was deleted', () =>
      scenario(resting, async (world) => {
        const { ada } = await wander(world, ['old', 'new'])
        await world.update({ volume: ofUsers })
        expect(await ada.call('read')).toBe('new')
        await world.cluster.admin('DELETE /servers/s/volume?user=ada')
        await world.cluster.time.sleep(3000)
        expect(await ada.call('read')).toBe('')
      }))

    it("answers a new user's first call while a node is cut off", () =>
      scenario({}, async ({ cluster, hire }) => {
        const users = await team(hire, 4)
        const { leader } = await cluster.admin('GET /raft')
        const [machine, cutOff] = cluster.machines.toSorted((a, b) => (b.id === leader) - (a.id === leader))
        isolate(cluster, cutOff.id)
        await cluster.time.sleep(8000)
        for (const user of users) expect(await user.call('add', { note: 'a' }, { machine })).toBe('a')
      }))
  })

  it('does not tell a user that files were kept which are on a dead node, or were deleted', () =>
    scenario(before, async ({ cluster, hire, update }) => {
      const ada = await hire('ada')
      const notice = async () => (await ada.send('add', { note: 'new' })).result.content.map(({ text }) => text)
      await ada.add('old')
      const host = await ada.host()
      await cluster.time.sleep(500)
      host.kill()
      await cluster.time.sleep(30_000)
      await update({ volume: ofUsers })
      expect(await notice()).toEqual(['new', expect.stringMatching(`started empty\\. .* left on node ${host.id}\\.$`)])
      await cluster.admin('DELETE /servers/s/volume?user=ada')
      await cluster.time.sleep(3000)
      expect(await notice()).toEqual(['new', expect.stringMatching(/Your volume started empty\.$/)])
    }))

  it('does not tell a user that files were kept which an import has replaced', () =>
    scenario({}, async ({ cluster, hire }) => {
      const ada = await hire('ada')
      const notice = async () => (await ada.send('add', { note: 'new' })).result.content.map(({ text }) => text)
      await ada.add('old')
      const { text } = await cluster.send(adminKey, 'GET /servers/s/volume?user=ada')
      await ada.add('replaced')
      await cluster.admin('PUT /servers/s/volume?user=ada', Buffer.from(text))
      await cluster.time.sleep(3000)
      expect(await notice()).toEqual(['old new', expect.stringMatching(/gone\. [^.]+ stored in your volume\.$/)])
    }))

  it.each([{}, { args: ['${QUORATE_VOLUME}/cache'] }])(
    'does not say that files were kept while the server looks elsewhere: %j',
    (entry) =>
      scenario(entry, async ({ hire, update }) => {
        const ada = await hire('ada')
        async function noticeAfter(patch) {
          await update(patch)
          return (await ada.send('add', { note: 'new' })).result.content.at(-1).text
        }
        await ada.add('old')
        expect(await noticeAfter({ volume: { home: null } })).toContain('may not find your earlier files')
        expect(await noticeAfter({ env: { VERSION: '2' } })).toContain('may not find your earlier files')
        expect(await noticeAfter({ volume: { home: true } })).toContain('stored in your volume.')
      }),
  )

  it('promises no earlier files to a version that sees other secrets', () =>
    scenario(before, async ({ cluster }) => {
      const { warnings } = await cluster.admin('PATCH /servers/s', {
        volume: ofUsers,
        env: { API_TOKEN: 'a-new-secret' },
      })
      expect(warnings).toContainEqual(expect.stringMatching(/^a new volume starts empty, because .* other secrets/))
    }))

  it('is what the lost-state notification advises a user who has left files on another node', () =>
    scenario(before, async ({ cluster, hire }) => {
      const ada = await hire('ada')
      await ada.add('old')
      const host = await ada.host()
      await cluster.time.sleep(500)
      host.kill()
      await cluster.time.sleep(8000)
      const { result } = await ada.send('read')
      expect(result.content.at(-1).text).toContain(`left on node ${host.id}; with --user-volumes`)
    }))
})

describe("a volume is its user's own", () => {
  it('is named by the dry run of an update that would not use it', () =>
    scenario({}, async ({ cluster, hire }) => {
      const needsConsent = async (patch: object) =>
        (await cluster.admin('PATCH /servers/s?dryRun=true', patch)).warnings.some(leavesFilesBehind)
      const stateless = { isolation: 'shared', lostState: null, volume: null, placement: { users: null } }
      expect(await needsConsent(stateless)).toBe(false)
      await (await hire('ada')).add('note')
      expect(await needsConsent(stateless)).toBe(true)
      const harmless = [
        { env: { A: '1' } },
        { env: { API_KEY: 'another-long-secret' } },
        { args: ['--verbose'] },
        { timeoutMs: 5000 },
        { volume: { totalBytesMax: '1GiB' } },
      ]
      for (const patch of harmless) expect(await needsConsent(patch)).toBe(false)
    }))

  it('goes with a removal, and stays after a revocation, an expiry or a change of the definition', () =>
    scenario({}, async ({ cluster, hire, update, owners }) => {
      const users = [await hire('ada'), await hire('bob'), await hire('eve', { expiresInMs: 20_000 })]
      for (const user of users) await user.add('note')
      expect((await cluster.admin('GET /keys/ada/holdings')).made).toContainEqual({
        kind: 'volumes',
        text: '1 volume (s)',
      })
      expect((await cluster.admin('DELETE /keys/ada')).warnings.join()).toContain('"quorate person remove key:ada"')
      await cluster.time.sleep(25_000)
      await update({ volume: false })
      await update({ volume: ofUsers })
      expect(await users[1].call('read')).toBe('note')
      expect(owners().toSorted()).toEqual(['key:ada', 'key:bob', 'key:eve'])
      await cluster.admin('DELETE /people/key:ada')
      await cluster.admin('DELETE /people/key:eve')
      expect(owners()).toEqual(['key:bob'])
      expect(await (await hire('ada')).call('read')).toBe('')
    }))

  it.each([undefined, false])('does not pass to a new key with the name of a revoked one (fresh: %s)', (fresh) =>
    scenario({}, async ({ cluster, hire }) => {
      await (await hire('ada')).add('note')
      await cluster.admin('DELETE /keys/ada')
      expect(await (await hire('ada', { fresh })).call('read')).toBe('')
    }),
  )

  it.each([
    ['keys/', ['key:ada']],
    ['people/key:', []],
  ])('is not written or created again by a call that was queued during DELETE /%sada', (path, remaining) =>
    scenario({ concurrencyMax: 1 }, async ({ cluster, hire, owners }) => {
      const ada = await hire('ada')
      await ada.add('note')
      void ada.call('add', { note: 'slow', ms: 3000 })
      await cluster.time.sleep(200)
      const queued = ['one', 'two', 'three'].map((note) => ada.send('add', { note }))
      await cluster.time.sleep(500)
      await cluster.admin(`DELETE /${path}ada`)
      const answers = await Promise.all(queued)
      expect(owners()).toEqual(remaining)
      expect(answers.filter(({ error }) => error === undefined)).toEqual([])
      const { replicas } = await cluster.admin('GET /servers/s')
      expect(replicas.map(({ isServing }) => isServing)).toEqual([true, true, true])
      expect(await (await hire('bob')).add('own')).toBe('own')
    }),
  )

  it.each(['/runs', '/workflows/w/runs'])('is not created again by a queued step after POST %s', (path) =>
    scenario({ concurrencyMax: 1 }, async ({ cluster, hire, owners }) => {
      const ada = await hire('ada', { roles: ['admin'] })
      await ada.add('note')
      void ada.call('add', { note: 'slow', ms: 3000 })
      await cluster.time.sleep(200)
      const definition = { name: 'w', steps: { add: { tool: 's__add', arguments: { note: 'late' } } } }
      await cluster.admin('PUT /workflows/w', definition)
      const body = path === '/runs' ? { definition } : {}
      for (let count = 0; count < 4; count += 1) await cluster.must(ada.key, `POST ${path}`, body)
      await cluster.time.sleep(500)
      await cluster.admin('DELETE /people/key:ada')
      await cluster.time.sleep(20_000)
      expect(owners()).toEqual([])
    }),
  )

  it.each([
    ['operator', 'old hook timer', 'succeeded'],
    ['admin', 'old', 'denied'],
  ])("serves an expired operator's triggers only if the successor has no more rights: %s", (role, notes, outcome) =>
    scenario({}, async ({ cluster, hire, owners }) => {
      const first = await hire('ci', { roles: ['operator'], expiresInMs: 20_000 })
      await first.add('old')
      const add = (note) => ({ tool: 's__add', arguments: { note } })
      const workflows = {
        hook: { webhook: { verify: 'token' }, steps: { add: add('hook') } },
        timer: { schedule: { cron: '* * * * *', paused: true }, steps: { add: add('timer') } },
        slow: { steps: { nap: { sleepMs: 50_000 }, add: { ...add('slow'), dependsOn: ['nap'] } } },
      }
      for (const [name, each] of Object.entries(workflows))
        await cluster.must(first.key, `PUT /workflows/${name}`, each)
      const { secret } = await cluster.must(first.key, 'POST /workflows/hook/webhook-secret', {})
      await cluster.must(first.key, 'POST /workflows/slow/runs', {})
      await cluster.time.sleep(25_000)
      const second = await hire('ci', { roles: [...new Set(['operator', role])], fresh: false })
      await cluster.admin('POST /people/transfer', { from: 'ci', to: 'ci' })
      await cluster.admin('POST /workflows/hook/resume', {})

      async function outcomeOf(workflow) {
        const finished = async () =>
          (await cluster.admin(`GET /runs?workflow=${workflow}`)).runs.find((run) => run.finishedAt)
        const { status, error } = await cluster.waitFor(workflow, finished, 120_000)
        return error?.code ?? status
      }
      await cluster.must(secret, 'POST /hooks/hook', {})
      expect([await outcomeOf('hook'), await outcomeOf('slow')]).toEqual([outcome, 'denied'])
      await cluster.admin('POST /workflows/timer/resume', {})
      expect(await outcomeOf('timer')).toBe(outcome)
      expect([await second.call('read'), owners()]).toEqual([notes, ['key:ci']])
    }),
  )

  it('keeps an operator from running other code on it, also under the name of a removed server', () =>
    scenario({}, async ({ cluster, hire }) => {
      const { key } = await hire('olga', { roles: ['operator'] })
      await (await hire('ada')).add('secret')
      const refusalOf = async (...request) => (await cluster.send(key, ...request)).body.error?.message
      expect(await refusalOf('PATCH /servers/s', { args: ['--dump'] })).toMatch(/its users' volumes/)
      expect(await refusalOf('PATCH /servers/s', { timeoutMs: 9000 })).toBeUndefined()
      await cluster.send(adminKey, 'DELETE /servers/s')
      expect(await refusalOf('POST /servers', { name: 's', ...plain, volume: ofUsers })).toMatch(/its users' volumes/)
    }))

  it("lets an operator change a server while it has only their own, but not take over a removed server's", () =>
    scenario({}, async ({ cluster, hire }) => {
      const olga = await hire('olga', { roles: ['operator'] })
      const { key: otherKey } = await hire('otto', { roles: ['operator'] })
      const refusalOf = async (...request) => (await cluster.send(olga.key, ...request)).body.error?.message
      await olga.add('mine')
      expect((await cluster.send(otherKey, 'PATCH /servers/s', { args: ['--dump'] })).status).toBe(403)
      expect(await refusalOf('PATCH /servers/s', { env: { VERSION: '2' } })).toBeUndefined()
      await cluster.serverWhen('s', ({ version, updating }) => version === 2 && !updating)
      expect(await olga.call('read')).toContain('mine')

      // The volume may hold secrets of the removed server.
      await cluster.admin('PATCH /servers/s', { env: { API_TOKEN: 'a-long-secret' } })
      await cluster.admin('DELETE /servers/s')
      expect(await refusalOf('POST /servers', { name: 's', ...plain, volume: ofUsers })).toMatch(/its users' volumes/)
      expect(await refusalOf('POST /servers', { name: 's', ...plain, volume: false })).toBeUndefined()
      expect(await refusalOf('PATCH /servers/s', { volume: ofUsers })).toMatch(/its users' volumes/)

      await cluster.admin('PATCH /servers/s', { volume: ofUsers })
      await cluster.serverWhen('s', ({ version, updating }) => version === 2 && !updating)
      await (await hire('zoe')).add('secret')
      expect(await refusalOf('PATCH /servers/s', { args: ['--dump'] })).toMatch(/its users' volumes/)
    }))

  it.for([
    ['removes it', {}, 'olga', true],
    ['an admin removes it', {}, 'admin', true],
    ['a backup is restored', {}, 'olga', true],
    ["it has seen an admin's secret", { env: { API_TOKEN: 'a-long-secret' } }, 'admin', false],
    ['a backup is restored after a secret', { env: { API_TOKEN: 'a-long-secret' } }, 'admin', false],
  ])(
    'lets an operator add a server again that has only their volume, or not: %s',
    ([what, patch, remover, isAllowed]) =>
      scenario({}, async ({ cluster, hire }) => {
        const olga = await hire('olga', { roles: ['operator'] })
        const otto = await hire('otto', { roles: ['operator'] })
        const add = async ({ key }, volume = ofUsers) => {
          const { status } = await cluster.send(key, 'POST /servers', { name: 't', ...plain, volume })
          if (status < 300) await cluster.serverWhen('t', ({ isServing }) => isServing)
          return status < 300 || status
        }
        const write = async ({ key }, note) =>
          (await cluster.must(key, 'POST /tools/t__add/call', { arguments: { note } })).result.content[0].text
        const remove = (key = olga.key) => cluster.must(key, 'DELETE /servers/t')
        await add(olga)
        await cluster.admin('PATCH /servers/t', patch)
        await cluster.serverWhen('t', ({ updating }) => !updating)
        await write(olga, 'mine')
        await remove(remover === 'admin' ? adminKey : olga.key)
        await cluster.time.sleep(5000)
        if (what.includes('restored')) await restoreBackup(cluster)
        expect(await add(otto)).toBe(403)
        // A server without volumes neither gains nor loses the right to them.
        await add(olga, false)
        await remove()
        expect(await add(olga)).toBe(isAllowed || 403)
        if (!isAllowed) return
        expect(await write(olga, 'again')).toBe('mine again')
        await write(otto, 'his')
        await remove(adminKey)
        expect(await add(olga)).toBe(403)
      }),
  )

  it("does not take the volume of a revoked key for that of an operator's new key of the same name", () =>
    scenario({}, async ({ cluster, hire }) => {
      await (await hire('olga')).add('secret')
      await cluster.admin('DELETE /keys/olga')
      const { key } = await hire('olga', { roles: ['operator'] })
      expect((await cluster.send(key, 'PATCH /servers/s', { args: ['--dump'] })).status).toBe(403)
    }))

  it.for([
    ['at once', false],
    ['when it can no longer be restored', true],
  ])("does not give the volume of a revoked key's removed server to a new key of that name: %s", ([, isDiscarded]) =>
    scenario({}, async ({ cluster, hire }) => {
      const add = async ({ key }) => {
        const entry = { name: 't', ...plain, isolation: 'shared', volume: true, env: { API_TOKEN: 'a-long-secret' } }
        return (await cluster.send(key, 'POST /servers', entry)).status
      }
      const olga = await hire('olga', { roles: ['operator'] })
      await add(olga)
      await cluster.serverWhen('t', ({ isServing }) => isServing)
      await cluster.must(olga.key, 'POST /tools/t__add/call', { arguments: { note: 'secret' } })
      await cluster.must(olga.key, 'DELETE /servers/t')
      await cluster.admin('DELETE /keys/olga')
      const registry = cluster.machines[0].parts.cluster.module(registryState)
      if (isDiscarded) await registry.propose('discardRemoved', [...registry.tables.removed.keys()])
      const next = await cluster.admin('POST /keys', { name: 'olga', roles: ['operator'] })
      expect(next.declines).toEqual([{ kind: 'servers', text: '1 removed server (t)' }])
      expect(await add(next)).toBe(403)
    }),
  )

  it("lets an operator change a server that has one shared volume in place of its users' volumes", () =>
    scenario({}, async ({ cluster, hire }) => {
      const olga = await hire('olga', { roles: ['operator'] })
      const change = async (patch) => (await cluster.send(olga.key, 'PATCH /servers/s', patch)).status
      await (await hire('ada')).add('secret')
      await cluster.admin('PATCH /servers/s', { isolation: 'shared', placement: null, volume: { per: null } })
      await cluster.serverWhen('s', ({ updating }) => !updating)
      expect(await change({ ...plain, args: ['--dump'], volume: ofUsers })).toBe(403)
      expect(await change({ args: ['--dump'] })).toBe(200)
    }))

  it('refuses only the writes of the user who exceeds a limit, and says what to do', () =>
    scenario({ volume: { ...ofUsers, bytesMax: 2048, totalBytesMax: 3072 } }, async ({ cluster, hire }) => {
      const [ada, bob] = [await hire('ada'), await hire('bob')]
      expect(await ada.add('a'.repeat(3000))).toMatch(
        /server s handled .*the volume is full: .*--set volume\.bytesMax=1MiB/,
      )
      expect(await bob.add('b'.repeat(2000))).toHaveLength(2000)
      await ada.call('clear')
      expect(await ada.add('a'.repeat(2000))).toMatch(/all users of server s .*--set volume\.totalBytesMax=/)
      await cluster.admin('PATCH /servers/s', { volume: { totalBytesMax: 8192 } })
      await cluster.time.sleep(1000)
      expect(await ada.add('a')).toHaveLength(2002)
    }))
})

it('does not warn that replicas may have different data', () =>
  scenario({ sandbox: true, placement: { replicas: 3 } }, async ({ cluster }) => {
    expect((await cluster.admin('GET /servers/s')).warnings).toEqual([])
  }))

it('costs a user at rest no command, and without a process no directory', () =>
  scenario({ placement: { ...plain.placement, idleMs: 40_000 } }, async ({ cluster, hire }) => {
    const ada = await hire('ada')
    await ada.add('a1')
    const { disk, dataDir } = await ada.host()
    const commands = []
    await cluster.time.sleep(1000)
    onCommand(cluster, userVolumesState, ({ name }) => commands.push(name))
    const directories = () => disk.system.names(`${dataDir}/user-volumes`)
    expect(directories()).not.toEqual([])
    await cluster.waitFor('an empty folder', () => directories().length === 0, 120_000)
    expect(commands).toEqual([])
    expect(await ada.call('read')).toBe('a1')
  }))

describe('a version that starts on an empty volume, but not with the files', () => {
  it('of several users is shown as unhealthy, without their words, until a rollback', () =>
    scenario({}, async ({ cluster, hire, update }) => {
      const users = await team(hire, 6)
      for (const user of users) await user.add('private')
      await update({ env: { REJECTS: 'private' } }, 'rolled-back')
      for (const user of users) expect(await user.call('read')).toBe('private')
      // Nobody has called for so long that the next update meets no user.
      await cluster.time.sleep(700_000)
      await update({ env: { REJECTS: 'private' } })
      for (const user of users) expect(await user.call('read')).toMatch(/^server-unavailable: .*cannot parse/)
      await cluster.serverWhen('s', (server) => reasonsOf(server).length > 0)
      expect(new Set(reasonsOf(await cluster.admin('GET /servers/s')))).toEqual(
        new Set(['server s does not start with the files of several users; for the cause, run "quorate call list"']),
      )
      await cluster.admin('POST /servers/s/rollback', {})
      await cluster.serverWhen('s', (server) => !server.updating && reasonsOf(server).length === 0)
      for (const user of users) expect(await user.call('read')).toBe('private')
    }))

  it('of one user stays healthy', () =>
    scenario({}, async ({ cluster, hire, update }) => {
      const ada = await hire('ada')
      await ada.add('private')
      await cluster.time.sleep(700_000)
      await update({ env: { REJECTS: 'private' } })
      for (let round = 0; round < 3; round += 1) {
        expect(await ada.call('read')).toMatch(/^server-unavailable/)
        await cluster.time.sleep(2000)
      }
      expect(reasonsOf(await cluster.admin('GET /servers/s'))).toEqual([])
    }))
})
