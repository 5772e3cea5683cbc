/** A server's questions and log messages reach the right user, with each form that `server add` writes. */
import { describe, expect, it } from 'vitest'
import { McpClient } from '../world/mcp-client.ts'
import { elicitation, logMessage, personal, question, scenario, stateless, updated, type Office } from './office.ts'

describe.each(['legacy', 'modern'])('a stateless server, with %s clients', (era) => {
  it('asks its only user, who keeps the process', () =>
    scenario(stateless, async (office) => {
      const ann = await office.connect('ann', { era })
      const pid = await ann.call('pid')
      expect(await ann.call('remove', { file: 'a' })).toBe('kept')
      expect(ann.texts(question)).toEqual(['Delete a?'])
      const bob = await office.connect('bob', { era, answer: () => ({ action: 'accept' }) })
      expect(await bob.call('remove', { file: 'b' })).toBe('deleted')
      expect([await ann.call('pid'), bob.texts(question), office.deleted]).toEqual([pid, ['Delete b?'], ['b']])
      expect(await bob.call('pid')).not.toBe(pid)
    }))

  it('refuses the first question after two users have shared the process, and then asks each', () =>
    scenario(stateless, async (office) => {
      const [ann, bob] = await office.two({ era })
      expect((await office.show()).notes).toEqual([])
      expect(await ann.call('remove', { file: 'a' })).toMatch(/^failed: .*\nNote: .*partly run\. Later calls can ask/)
      const answers = await Promise.all([ann.call('remove', { file: 'a' }), bob.call('remove', { file: 'b' })])
      expect([answers, office.deleted]).toEqual([['kept', 'kept'], []])
      expect([ann.texts(question), bob.texts(question)]).toEqual([['Delete a?'], ['Delete b?']])
      expect((await office.show()).notes).toEqual([expect.stringContaining('has asked a question')])
    }))

  it.each([stateless, { state: 'stateful' }])('does not skip a question because a completion is running: %j', (entry) =>
    scenario(entry, async (office) => {
      const ann = await office.connect('ann', { era })
      const complete = () =>
        ann.request('completion/complete', {
          ref: { type: 'ref/prompt', name: 'p' },
          argument: { name: 'a', value: '' },
        })
      await ann.call('pid')
      const removing = ann.call('remove', { file: 'a', afterMs: 500 })
      await office.cluster.time.sleep(200)
      await complete()
      expect([await removing, office.deleted]).toEqual(['kept', []])
      await ann.call('removeLater', { file: 'b' })
      await complete()
      expect(office.deleted).toEqual([])
    }),
  )

  it('passes on a request for sampling', () =>
    scenario(stateless, async (office) => {
      const ann = await office.connect('ann', { era, capabilities: { sampling: {} }, answer: () => ({ model: 'm' }) })
      expect(await ann.call('insist', { method: 'sampling/createMessage' })).toBe('{"model":"m"}')
    }))

  it('keeps users apart without authentication', () =>
    scenario(
      stateless,
      async (office) => {
        const [ann, bob] = [await office.connect('ann'), await office.connect('bob', { era })]
        await bob.call('pid')
        expect(await ann.call('remove', { file: 'a' })).toMatch(/^failed/)
        await ann.call('askLater', { file: 'a' })
        await bob.call('wait', { ms: 1000 })
        expect([ann.texts(question), bob.texts(question)]).toEqual([['Delete a?'], []])
      },
      { auth: {} },
    ))

  it.each([elicitation, {}])("keeps a late log message out of the next anonymous user's call: %j", (capabilities) =>
    scenario(
      stateless,
      async (office) => {
        const [ann, bob] = await office.two({ era, capabilities, logLevel: 'info' })
        await ann.call('logLater', { text: 'of ann' })
        expect([await bob.call('wait', { ms: 1000 }), bob.received]).toEqual(['waited', []])
      },
      { auth: {} },
    ),
  )
})

describe('stateless clients of one type, without authentication', () => {
  const modern = { era: 'modern' }
  const withoutAuthentication = (play: (office: Office) => Promise<void>) => scenario(stateless, play, { auth: {} })

  it("never answer the question of each other's running call", () =>
    withoutAuthentication(async (office) => {
      const ann = await office.connect('ann', modern)
      const bob = await office.connect('bob', { ...modern, answer: () => ({ action: 'accept' }) })
      const overlap = async (): Promise<string> => {
        const removing = ann.call('remove', { file: 'a', afterMs: 1000 })
        await office.cluster.time.sleep(500)
        expect(await bob.call('wait', { ms: 2000 })).toBe('waited')
        return removing
      }
      expect(await overlap()).toMatch(/^failed: .*Later calls can ask/s)
      expect(await overlap()).toBe('kept')
      expect([ann.texts(question), bob.received, office.deleted]).toEqual([['Delete a?'], [], []])
    }))

  it('never get the question of a call that has timed out', () =>
    scenario(
      { ...stateless, timeoutMs: 2000, timeoutMaxMs: 2000 },
      async (office) => {
        const [ann, bob] = [await office.connect('ann', modern), await office.connect('bob', modern)]
        expect(await ann.call('remove', { file: 'a' })).toBe('kept')
        expect(await ann.call('remove', { file: 'b', afterMs: 3000 })).toMatch(/^failed/)
        expect(await bob.call('wait', { ms: 1500 })).toBe('waited')
        expect([bob.received, office.deleted]).toEqual([[], []])
      },
      { auth: {} },
    ))

  it.each(['removeLater', 'logLater'])('never get what %s sends after its call has returned', (tool) =>
    withoutAuthentication(async (office) => {
      const options = { ...modern, logLevel: 'info' }
      const ann = await office.connect('ann', options)
      const bob = await office.connect('bob', { ...options, answer: () => ({ action: 'accept' }) })
      for (const _state of ['shared', 'asking']) {
        await ann.call(tool, { file: 'a', text: 'a' })
        expect(await bob.call('wait', { ms: 1000 })).toBe('waited')
        await ann.call('remove', { file: 'b' })
      }
      expect([bob.received, office.deleted]).toEqual([[], []])
    }),
  )

  it('leave their processes time to finish, but do not pile them up', () =>
    withoutAuthentication(async (office) => {
      const ann = await office.connect('ann', modern)
      for (let count = 0; count < 40; count += 1) {
        expect(await ann.call('remove', { file: 'a' })).toBe('kept')
        await office.cluster.time.sleep(5000)
        expect(office.processes.some(({ clientCapabilities }) => clientCapabilities.elicitation)).toBe(true)
        expect(office.processes.length).toBeLessThanOrEqual(4)
      }
    }))

  it('call a server that never asks in parallel, on one process', () =>
    withoutAuthentication(async (office) => {
      const [ann] = await office.two(modern)
      const began = office.cluster.time.elapsed
      const results = await Promise.all(Array.from({ length: 80 }, () => ann.call('wait', { ms: 1000 })))
      expect(new Set(results)).toEqual(new Set(['waited']))
      expect(office.cluster.time.elapsed - began).toBeLessThan(2000)
      expect(office.processes.filter(({ clientCapabilities }) => clientCapabilities.elicitation)).toHaveLength(1)
    }))
})

describe('a stateless server', () => {
  it('serves callers that cannot answer as before, also after it has asked', () =>
    scenario(stateless, async (office) => {
      await (await office.connect('ann')).call('remove', { file: 'a' })
      const rootsOnly = await office.connect('ann', { capabilities: { roots: {} } })
      expect(await rootsOnly.call('remove', { file: 'b' })).toBe('deleted')
      expect(await rootsOnly.call('insist')).toBe('failed: Method not found')
      await office.cluster.admin('PUT /workflows/w', {
        steps: { s: { tool: 'files__remove', arguments: { file: 'c' } } },
      })
      await office.cluster.must(await office.keyOf('ann'), 'POST /workflows/w/runs', {})
      await office.cluster.waitFor('the run', () => office.deleted.includes('c'))
    }))

  it('has two processes for many users if it never asks, and stops the second when it is idle', () =>
    scenario(stateless, async (office) => {
      await (await office.connect('cy', { capabilities: {} })).call('pid')
      const pids = new Set()
      for (let user = 0; user < 10; user += 1) pids.add(await (await office.connect(`user${user}`)).call('pid'))
      expect([pids.size, office.processes.length]).toEqual([1, 2])
      await office.cluster.time.sleep(310_000)
      expect(office.processes.map(({ clientCapabilities }) => clientCapabilities.elicitation)).toEqual([undefined])
    }))

  it('is told exactly what each client can answer', () =>
    scenario(stateless, async (office) => {
      const told = async (capabilities) => (await office.connect('ann', { capabilities })).call('capabilities')
      expect(await told({ elicitation: {} })).toBe('[{"form":{}},null]')
      expect(await told({ sampling: { tools: {}, other: {} } })).toBe('[null,{"tools":{}}]')
      expect(await told({ elicitation: { url: {} }, sampling: {} })).toBe('[{"url":{}},{}]')
    }))

  it('never gives the question of a cancelled call to the next user', () =>
    scenario(stateless, async (office) => {
      const [ann, bob] = [await office.connect('ann'), await office.connect('bob')]
      await ann.call('pid')
      void ann.call('remove', { file: 'a', afterMs: 1000 })
      await office.cluster.time.sleep(200)
      await ann.notify('notifications/cancelled', { requestId: ann.lastId })
      await office.cluster.time.sleep(200)
      expect(await bob.call('wait', { ms: 2000 })).toBe('waited')
      expect([bob.received, office.deleted]).toEqual([[], []])
    }))

  it.each(['askLater', 'logLater'])('never gives what %s sends after its call to another user', (tool) =>
    scenario(stateless, async (office) => {
      const [ann, bob] = [await office.connect('ann'), await office.connect('bob')]
      await ann.call(tool, { file: 'a', text: 'a' })
      await bob.call('wait', { ms: 1000 })
      await ann.call(tool, { file: 'a', text: 'a' })
      await bob.call('pid')
      await office.cluster.time.sleep(1000)
      expect(bob.received).toEqual([])
    }),
  )

  it("does not give a log message to the next holder of a key's name", () =>
    scenario({ isolation: 'shared', placement: { replicas: 1 } }, async (office) => {
      const hearsLog = async (client: McpClient): Promise<boolean> => {
        const waiting = client.call('wait', { ms: 1000 })
        await office.cluster.time.sleep(500)
        office.processes[0].send({ method: logMessage, params: { level: 'error', data: 'of the first holder' } })
        expect(await waiting).toBe('waited')
        return client.received.length > 0
      }
      expect(await hearsLog(await office.connect('ann'))).toBe(true)
      await office.cluster.admin('DELETE /keys/ann')
      const { key } = await office.cluster.admin('POST /keys', { name: 'ann', roles: ['client'] })
      await office.cluster.time.sleep(500)
      const next = await McpClient.connect(office.cluster, { key, path: '/mcp/files' })
      expect(await hearsLog(next)).toBe(false)
    }))

  it('adds its note to an error, and never changes a successful result', async () => {
    await scenario(stateless, async (office) => {
      const [ann] = await office.two()
      expect(await ann.call('insist', { isRpcError: true })).toMatch(/^failed: Quorate cannot tell .*\nNote: /)
    })
    await scenario(stateless, async (office) => {
      const [ann] = await office.two()
      expect(await ann.call('shrug')).toBe('done anyway')
    })
  })

  it('still asks each user after its node was killed, and after all nodes have restarted', () =>
    scenario(stateless, async (office) => {
      const { cluster } = office
      await (await office.connect('ann')).call('remove', { file: 'a' })
      await cluster.time.sleep(500)
      const [{ machine: host }] = office.processes
      const asksBoth = async () => {
        await cluster.waitFor('a process', () => office.processes.length > 0, 120_000)
        await cluster.serverWhen('files', ({ isServing }) => isServing)
        await cluster.time.sleep(2000)
        for (const client of await office.two()) expect(await client.call('remove', { file: 'a' })).toBe('kept')
      }
      host.kill()
      await asksBoth()
      for (const machine of cluster.machines) machine.kill()
      await cluster.start()
      await asksBoth()
    }))

  it('is shared again after it was removed and added', () =>
    scenario(stateless, async (office) => {
      await (await office.connect('ann')).call('remove', { file: 'a' })
      await office.cluster.admin('DELETE /servers/files')
      await office.cluster.time.sleep(1000)
      await office.add(stateless)
      const [ann, bob] = await office.two()
      expect(await ann.call('pid')).toBe(await bob.call('pid'))
    }))

  it("reports no lost state after a user's process has stopped", () =>
    scenario(stateless, async (office) => {
      const ann = await office.connect('ann')
      await ann.call('remove', { file: 'a' })
      const pid = await ann.call('pid')
      await office.cluster.time.sleep(310_000)
      const next = await ann.call('pid')
      expect(next).toMatch(/^n\d \d+$/)
      expect(next).not.toBe(pid)
    }))

  it("asks on the account's own process if it has a personal credential", () =>
    scenario({ ...stateless, env: { TOKEN: '${personal:token}' } }, async (office) => {
      const [ann, bob] = await office.two()
      const answers = await Promise.all([ann.call('remove', { file: 'a' }), bob.call('remove', { file: 'b' })])
      expect([answers, ann.texts(question), bob.texts(question)]).toEqual([
        ['kept', 'kept'],
        ['Delete a?'],
        ['Delete b?'],
      ])
      expect(office.processes.map(({ link }) => link.env.TOKEN)).toEqual(['token-of-ann', 'token-of-bob'])
      expect(await (await office.connect('ann', { capabilities: {} })).call('remove', { file: 'c' })).toBe('deleted')
    }))

  it('keeps tasks and subscriptions when users get their own processes', () =>
    scenario(stateless, async (office) => {
      const [ann] = await office.two()
      await ann.request('resources/subscribe', { uri: 'file:///a' })
      await ann.request('tools/call', { name: 'begin', task: {} })
      await ann.call('remove', { file: 'a' })
      await ann.call('pid')
      expect((await ann.request('tasks/get', { taskId: 't1' })).result.status).toBe('working')
      for (const process of office.processes) process.touch('file:///a')
      await office.cluster.time.sleep(500)
      expect(ann.received.filter(({ method }) => method === updated)).toHaveLength(1)
    }))

  it("keeps a subscriber out of the process that becomes another user's", () =>
    scenario(stateless, async (office) => {
      const bob = await office.connect('bob')
      await bob.request('resources/subscribe', { uri: 'file:///b' })
      const [{ machine }] = office.processes
      machine.kill()
      await office.cluster.start()
      await office.cluster.waitFor('the subscription', () => office.processes.some((each) => each.subscribed?.size > 0))
      const ann = await office.connect('ann')
      await ann.call('remove', { file: 'a' })
      await ann.call('askLater', { file: 'a' })
      await bob.request('resources/unsubscribe', { uri: 'file:///b' })
      await office.cluster.time.sleep(1000)
      expect(ann.texts(question)).toEqual(['Delete a?', 'Delete a?'])
    }))

  describe.each([
    ['with one credential', {}],
    ['with personal credentials', { env: personal }],
    ['with personal credentials on every node', { env: personal, placement: { replicas: 3 } }],
    ['with affinity by principal on every node', { affinity: 'principal', placement: { replicas: 3 } }],
  ])('%s', (_, entry) => {
    it.each(['an update', 'a drain'])('makes no call wait for a start during %s', (change) =>
      scenario({ ...stateless, ...entry, env: { ...entry.env, START_MS: '3000' } }, async (office) => {
        const { cluster } = office
        const first = await office.connect('ann')
        await first.call('remove', { file: 'a' })
        const pids = new Set([await first.call('pid')])
        const host = cluster.machines.find(({ id }) => [...pids][0].startsWith(`${id} `))
        const ann = await office.connect('ann', { machine: cluster.machines.find((each) => each !== host) })
        pids.add(await ann.call('pid'))
        if (change === 'a drain') await cluster.admin(`POST /nodes/${host.id}/drain`, {})
        else await cluster.admin('PATCH /servers/files', { env: { TAG: '2' } })
        for (let count = 0; count < 1600 && pids.size < 2; count += 1) {
          const began = cluster.time.elapsed
          pids.add(await ann.call('pid'))
          expect(cluster.time.elapsed - began).toBeLessThan(1000)
          await cluster.time.sleep(250)
        }
        expect([...pids]).toEqual([expect.stringMatching(/^n\d \d+$/), expect.stringMatching(/^n\d \d+$/)])
      }),
    )
  })

  it('counts a user with several processes once in an update', () =>
    scenario({ ...stateless, env: { ...personal, START_MS: '3000' } }, async (office) => {
      const { cluster } = office
      await office.two()
      await cluster.admin('PATCH /servers/files', { env: { TAG: '2' } })
      const totals = new Set()
      for (let count = 0; count < 60; count += 1) {
        const [, total] = /of (\d+) users? moved/.exec((await office.show()).rollout.reason) ?? []
        if (total !== undefined) totals.add(total)
        await cluster.time.sleep(250)
      }
      expect(totals).toEqual(new Set(['2']))
    }))

  it('hands over an account whose answering process has only listed the tools', () =>
    scenario({ ...stateless, env: { ...personal, START_MS: '3000' }, placement: { replicas: 3 } }, async (office) => {
      const { cluster } = office
      await (await office.connect('ann', { capabilities: {} })).call('pid')
      await (await office.connect('ann')).request('tools/list', {})
      await cluster.waitFor('the second process', () => office.processes.length === 2)
      await cluster.time.sleep(5000)
      const [{ machine: host }] = office.processes
      await cluster.admin(`POST /nodes/${host.id}/drain`, {})
      await cluster.time.sleep(20_000)
      const next = await office.connect('ann', { machine: cluster.machines.find((each) => each !== host) })
      const began = cluster.time.elapsed
      expect(await next.call('pid')).toMatch(/^n\d \d+$/)
      expect(cluster.time.elapsed - began).toBeLessThan(1000)
    }))
})

it('lets a shared URL ask if its entry has the key', () =>
  scenario(
    { command: undefined, url: 'http://files.test/mcp', isolation: 'shared', questions: true },
    async (office) => {
      expect(await (await office.connect('ann')).call('remove', { file: 'a' })).toBe('kept')
    },
  ))

describe('a server that cannot ask', () => {
  it.each([
    ['use --user-volumes', { state: 'unknown', volume: true }],
    ['remove placement.exclusive', { state: 'unknown', placement: { exclusive: true } }],
    ['remove placement.exclusive', { isolation: 'shared', questions: true, placement: { exclusive: true } }],
    ['set questions: true if it allows several connections or processes', { state: 'unknown', isolation: 'shared' }],
    [
      'set questions: true if it allows several connections or processes',
      { command: undefined, url: 'http://files.test/mcp', isolation: 'shared' },
    ],
  ])('says so, and advises to %s: %j', (remedy, entry) =>
    scenario(entry, async (office) => {
      const note = new RegExp(`cannot ask its users .*; ${remedy}, or .* approval policy`)
      const { notes, warnings } = await office.show()
      expect(notes).toEqual([expect.stringMatching(note)])
      expect(warnings.join()).not.toContain('cannot ask')
      const ann = await office.connect('ann')
      expect(await ann.call('insist')).toMatch(note)
      expect(await ann.call('checkFirst')).toMatch(note)
      expect(await ann.call('remove', { file: 'a' })).toBe('deleted')
      expect(await (await office.connect('bob', { capabilities: {} })).call('insist')).toBe('failed: Method not found')
      expect(office.processes.length).toBeLessThanOrEqual(1)
    }),
  )
})

describe('a tool that is listed only to a client with sampling', () => {
  const options = { capabilities: { sampling: {} }, path: '/mcp' }

  it.each([
    ['no flag', { state: 'unknown' }, {}],
    ['no flag and no authentication', { state: 'unknown' }, { auth: {} }],
    ['--user-volumes', { state: 'unknown', volume: { per: 'principal' }, isolation: 'principal' }, {}],
    ['--stateless', stateless, {}],
  ])('is listed and callable at once with %s', (_form, entry, config) =>
    scenario(
      entry,
      async (office) => {
        for (const era of ['legacy', 'modern']) {
          expect(await (await office.connect('ann', { ...options, era })).toolNames()).toContain('files__summarize')
          expect(await (await office.connect('bob', { ...options, era })).call('files__summarize')).toBe('summary')
        }
      },
      config,
    ),
  )

  it('is announced if the process starts slowly, and is listed later without another start', () =>
    scenario({ ...stateless, env: { START_MS: '3000' } }, async (office) => {
      const ann = await office.connect('ann', options)
      expect(await ann.toolNames()).not.toContain('files__summarize')
      await office.cluster.waitFor('the change', () => ann.texts('notifications/tools/list_changed').length > 0)
      await office.cluster.time.sleep(330_000)
      expect(await (await office.connect('bob', options)).toolNames()).toContain('files__summarize')
      expect(await (await office.connect('bob', { path: '/mcp' })).toolNames()).not.toContain('files__summarize')
      expect(office.processes.filter(({ clientCapabilities }) => clientCapabilities.sampling)).toEqual([])
    }))
})

describe('a log message between calls', () => {
  it("reaches the client of the process's user at its level, and nobody else", () =>
    scenario({ state: 'stateful' }, async (office) => {
      const [ann, bob] = await office.two({ capabilities: {} })
      await ann.request('logging/setLevel', { level: 'warning' })
      await ann.call('logLater', { text: 'of ann' })
      await bob.call('wait', { ms: 1000 })
      expect([ann.texts(logMessage), bob.received]).toEqual([['error of ann'], []])
    }))

  it('is dropped if several sessions without authentication have shared the process', () =>
    scenario(
      { isolation: 'principal' },
      async (office) => {
        const [ann, bob] = await office.two()
        await ann.call('logLater', { text: 'of ann' })
        await bob.call('pid')
        await office.cluster.time.sleep(1000)
        expect(bob.received).toEqual([])
      },
      { auth: {} },
    ))
})

it('has one process after its isolation was set to shared by hand', () =>
  scenario({ state: 'unknown' }, async ({ cluster }) => {
    await cluster.admin('PATCH /servers/files', { isolation: 'shared' })
    await cluster.serverWhen('files', ({ updating }) => !updating)
    expect((await cluster.admin('GET /servers/files/entry')).entry).not.toHaveProperty('questions')
  }))

it.each([stateless, {}])('does not warn that users share the process or the tools of a personal server: %j', (entry) =>
  scenario({ ...entry, env: personal, placement: { replicas: 2 } }, async (office) => {
    await office.two()
    await office.cluster.time.sleep(2000)
    expect((await office.show()).warnings).toEqual([])
  }),
)

it('does not advise a process for each user in a rollback to a shared volume', () =>
  scenario({ state: 'unknown', volume: true }, async (office) => {
    const { cluster } = office
    await cluster.admin('PATCH /servers/files', { volume: { per: 'principal' }, isolation: 'principal' })
    await cluster.serverWhen('files', ({ rollout, isServing }) => isServing && rollout.status !== 'running')
    const { warnings } = await cluster.admin('POST /servers/files/rollback', {})
    expect(warnings.join()).not.toContain('isolation=principal')
  }))

it('says that a new stateless server gets a second process, unless it has declined questions', () =>
  scenario(stateless, async ({ cluster }) => {
    const notesOf = async (name: string, keys: object) =>
      (await cluster.admin('POST /servers', { name, command: 'files', ...stateless, ...keys })).defaults.join('\n')
    expect(await notesOf('two', {})).toMatch(/second process.*in memory or in local files.*questions=false/)
    expect(await notesOf('one', { questions: false })).toMatch(
      /^server one keeps no state, so all principals share its process$/m,
    )
  }))
