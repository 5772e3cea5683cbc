/** A server's questions and log messages reach the right user, with each form that `server add` writes. */
import { describe, expect, it } from 'vitest'
import { McpClient } from '../world/mcp-client.ts'
import { elicitation, logMessage, personal, question, scenario, stateless, type Office } from './office.ts'

const dismissed = /\nNote: .* the question was dismissed, .*repeat it\.$/
const accept = () => ({ action: 'accept' })
const forms = {
  '--stateless': stateless,
  '--volume': { state: 'unknown', volume: true },
  '--exclusive': { state: 'unknown', placement: { exclusive: true } },
  'isolation: shared': { isolation: 'shared', placement: { replicas: 1 } },
  'a shared URL': { command: undefined, url: 'http://files.test/mcp', isolation: 'shared', placement: { replicas: 1 } },
}

describe.each(['legacy', 'modern'])('with %s clients', (era) => {
  describe.each(Object.entries(forms))('a server with %s', (_form, entry) => {
    it('asks each user in turn, on one process', () =>
      scenario(entry, async (office) => {
        const [ann, bob] = await office.two({ era })
        const cy = await office.connect('cy', { era, answer: accept })
        expect([await ann.call('remove', { file: 'a' }), await bob.call('remove', { file: 'b' })]).toEqual([
          'kept',
          'kept',
        ])
        expect([await cy.call('remove', { file: 'c' }), office.deleted]).toEqual(['deleted', ['c']])
        expect([ann, bob, cy].map((each) => each.texts(question))).toEqual([
          ['Delete a?'],
          ['Delete b?'],
          ['Delete c?'],
        ])
        expect(new Set([await ann.call('pid'), await bob.call('pid'), await office.post('cy', 'pid')]).size).toBe(1)
        expect(office.processes.length).toBeLessThanOrEqual(1)
      }))
  })

  it("dismisses a question during another user's call, and tells both", () =>
    scenario(stateless, async (office) => {
      const [ann, bob] = await office.two({ era, answer: accept })
      const [removed, waited] = await Promise.all([
        ann.request('tools/call', { name: 'remove', arguments: { file: 'a', afterMs: 500, isCareless: true } }),
        bob.call('wait', { ms: 1000 }),
      ])
      expect(removed.result.content.map(({ text }) => text).join('\n')).toMatch(dismissed)
      expect([removed.result.content[0].text, removed.result._meta['quorate/questionRefused']]).toEqual(['kept', true])
      expect(waited).toMatch(dismissed)
      expect([ann.received, bob.received, office.deleted]).toEqual([[], [], []])
      expect(await ann.call('remove', { file: 'a' })).toBe('deleted')
    }))

  it("asks the one client that can answer among a user's calls", () =>
    scenario(stateless, async (office) => {
      const [ann, plain] = [
        await office.connect('ann', { era }),
        await office.connect('ann', { era, capabilities: {} }),
      ]
      const removing = ann.call('remove', { file: 'a', afterMs: 500 })
      await office.cluster.time.sleep(200)
      await plain.call('wait', { ms: 1000 })
      expect([await removing, ann.texts(question), plain.received]).toEqual(['kept', ['Delete a?'], []])
    }))

  it.each([stateless, { state: 'stateful' }])('does not skip a question because a completion is running: %j', (entry) =>
    scenario(entry, async (office) => {
      const [ann, bob] = await office.two({ era })
      const complete = (client: McpClient) =>
        client.request('completion/complete', {
          ref: { type: 'ref/prompt', name: 'p' },
          argument: { name: 'a', value: '' },
        })
      const removing = ann.call('remove', { file: 'a', afterMs: 500 })
      await office.cluster.time.sleep(200)
      await Promise.all([complete(ann), complete(bob)])
      expect([await removing, ann.texts(question), office.deleted]).toEqual(['kept', ['Delete a?'], []])
      await ann.call('removeLater', { file: 'b' })
      await complete(ann)
      expect(office.deleted).toEqual([])
    }),
  )

  it('passes on a request for sampling that comes although the server was not told of it', () =>
    scenario(stateless, async (office) => {
      const options = { era, capabilities: { sampling: {} }, answer: () => ({ model: 'm' }) }
      const [ann, bob] = await office.two(options)
      const sample = () => ann.call('insist', { method: 'sampling/createMessage' })
      expect(await ann.call('capabilities')).toBe('[{"form":{},"url":{}},null]')
      expect(await sample()).toBe('{"model":"m"}')
      const waiting = bob.call('wait', { ms: 1000 })
      await office.cluster.time.sleep(200)
      expect(await sample()).toMatch(/^failed: Quorate cannot tell .*\nNote: .*dismissed/)
      await waiting
    }))

  it('asks without authentication, where there is one user', () =>
    scenario(
      stateless,
      async (office) => {
        const [ann, bob] = await office.two({ era })
        const answers = await Promise.all([ann.call('remove', { file: 'a' }), bob.call('remove', { file: 'b' })])
        expect([answers, [...ann.texts(question), ...bob.texts(question)].sort()]).toEqual([
          ['kept', 'kept'],
          ['Delete a?', 'Delete b?'],
        ])
      },
      { auth: {} },
    ))
})

describe('a call that nobody waits for', () => {
  const cancel = async (office: Office, client: McpClient, input: object) => {
    void client.call('remove', { file: 'a', isCareless: true, ...input })
    await office.cluster.time.sleep(200)
    await client.notify('notifications/cancelled', { requestId: client.lastId })
    await office.cluster.time.sleep(200)
  }

  it.each([stateless, forms['--volume']])('does not ask the next user after it was cancelled: %j', (entry) =>
    scenario(entry, async (office) => {
      const [ann, bob] = await office.two({ answer: accept })
      await cancel(office, ann, { afterMs: 1000 })
      expect(await bob.call('wait', { ms: 2000 })).toMatch(/^waited/)
      expect([ann.received, bob.received, office.deleted]).toEqual([[], [], []])
    }),
  )

  it("is not told that nobody can answer during another user's workflow", () =>
    scenario(stateless, async (office) => {
      const [ann] = await office.two()
      await cancel(office, ann, { afterMs: 2000 })
      expect([(await office.run('bob', 'wait', { ms: 3000 })).status, office.deleted]).toEqual(['paused', []])
    }))

  it('does not ask the next user after it has timed out, and counts for timeoutMs', () =>
    scenario({ ...stateless, timeoutMs: 2000, timeoutMaxMs: 2000 }, async (office) => {
      const [ann, bob] = await office.two()
      expect(await ann.call('remove', { file: 'a', afterMs: 2500, isCareless: true })).toMatch(/^failed/)
      expect(await bob.call('wait', { ms: 1000 })).toMatch(dismissed)
      expect(await bob.call('remove', { file: 'b' })).toMatch(dismissed)
      await office.cluster.time.sleep(1000)
      expect([await bob.call('remove', { file: 'c' }), bob.texts(question), office.deleted]).toEqual([
        'kept',
        ['Delete c?'],
        [],
      ])
    }))

  it('stops counting once the server has answered it', () =>
    scenario(stateless, async (office) => {
      const [ann, bob] = await office.two()
      const [process] = office.processes
      const abandon = process.abandon.bind(process)
      process.abandon = (id) => (process.send({ id, error: { code: 0, message: 'Request cancelled' } }), abandon(id))
      await cancel(office, ann, { afterMs: 60_000 })
      expect([await bob.call('remove', { file: 'b' }), bob.texts(question)]).toEqual(['kept', ['Delete b?']])
    }))

  it('does not keep its own user from being asked', () =>
    scenario(stateless, async (office) => {
      const [ann] = await office.two()
      await cancel(office, ann, { afterMs: 30_000 })
      expect([await ann.call('remove', { file: 'b' }), ann.texts(question)]).toEqual(['kept', ['Delete b?']])
    }))

  it.each([stateless, { state: 'stateful' }])('deletes nothing if its session ends during the question: %j', (entry) =>
    scenario(entry, async (office) => {
      const ann = await office.connect('ann', { answerMs: 60_000 })
      void ann.call('remove', { file: 'a', isCareless: true })
      await office.cluster.waitFor('the question', () => ann.received.length > 0)
      await ann.end()
      await office.cluster.time.sleep(2000)
      expect(office.deleted).toEqual([])
    }),
  )

  it('deletes nothing if it asks after it has returned', () =>
    scenario(stateless, async (office) => {
      const [ann] = await office.two({ answer: accept })
      await ann.call('removeLater', { file: 'a' })
      await office.cluster.time.sleep(1000)
      expect([ann.received, office.deleted]).toEqual([[], []])
    }))
})

describe('a task', () => {
  const begin = async (client: McpClient, input: object) =>
    (
      await client.request('tools/call', {
        name: 'removeAsTask',
        arguments: { file: 'a', afterMs: 500, ...input },
        task: {},
      })
    ).result.task
  const textOf = async (client: McpClient, { taskId }) =>
    (await client.request('tasks/result', { taskId })).result.content.map(({ text }) => text).join('\n')

  it("asks its own user during another user's call, if the question names it", () =>
    scenario(stateless, async (office) => {
      const [ann, bob] = await office.two()
      const task = await begin(ann, { isNamed: true })
      expect(await bob.call('wait', { ms: 1000 })).toBe('waited')
      expect([await textOf(ann, task), ann.texts(question), bob.received]).toEqual(['kept', ['Delete a?'], []])
    }))

  it('asks a client that waits for its result', () =>
    scenario(stateless, async (office) => {
      const [ann, bob] = await office.two()
      expect([await textOf(ann, await begin(ann, {})), ann.texts(question)]).toEqual(['kept', ['Delete a?']])
      expect(await bob.call('remove', { file: 'b' })).toBe('kept')
    }))

  it('reports a dismissed question with its result', () =>
    scenario(stateless, async (office) => {
      const [ann, bob] = await office.two({ answer: accept })
      const task = await begin(ann, { isCareless: true })
      expect(await bob.call('wait', { ms: 1000 })).toMatch(dismissed)
      expect([await textOf(ann, task), bob.received, office.deleted]).toEqual([
        expect.stringMatching(dismissed),
        [],
        [],
      ])
    }))
})

describe('a workflow step', () => {
  it.each([
    ['remove', {}],
    ['remove', { idempotent: true, retry: { maxAttempts: 3 } }],
    ['removeAsTask', {}],
  ])("does not succeed, and is not repeated, if %s asks during a person's call: %j", (tool, keys) =>
    scenario({ ...stateless, tools: { [tool]: { idempotent: 'idempotent' in keys } } }, async (office) => {
      const [ann] = await office.two({ answer: accept })
      const waiting = ann.call('wait', { ms: 3000 })
      const run = await office.run('bob', tool, { file: 'a', afterMs: 500 }, keys)
      expect(run).toMatchObject({ status: 'paused', steps: { s: { status: 'unknown', attempts: 1 } } })
      expect(run.steps.s.error.message).toContain('the question was dismissed')
      await waiting
      expect([ann.received, office.deleted]).toEqual([[], []])
    }),
  )

  it.each([
    ['decline', 'paused', []],
    ['accept', 'succeeded', ['a']],
  ])('of the same user who answers %s leaves its run %s', (action, status, deleted) =>
    scenario(stateless, async (office) => {
      const ann = await office.connect('ann', { answer: () => ({ action }) })
      const waiting = ann.call('wait', { ms: 3000 })
      const run = await office.run('ann', 'remove', { file: 'a', afterMs: 500 })
      expect([run.status, await waiting, ann.texts(question), office.deleted]).toEqual([
        status,
        'waited',
        ['Delete a?'],
        deleted,
      ])
    }),
  )

  it.each(['remove', 'removeAsTask'])('fails with the remedy if it calls %s alone, and deletes with that key', (tool) =>
    scenario(stateless, async (office) => {
      const failed = await office.run('bob', tool, { file: 'a' })
      expect([failed.status, failed.error.message]).toEqual(['failed', expect.stringContaining('"questions: false"')])
      await office.cluster.admin('PATCH /servers/files', { questions: false })
      await office.cluster.serverWhen('files', ({ updating, isServing }) => !updating && isServing)
      expect([(await office.run('bob', tool, { file: 'a' })).status, office.deleted]).toEqual(['succeeded', ['a']])
    }),
  )
})

const unshared = {
  'no flag': { state: 'unknown' },
  '--stateful': { state: 'stateful' },
  'a personal credential': { state: 'unknown', env: personal },
  'a URL for each user': { command: undefined, url: 'http://files.test/sessions', isolation: 'principal' },
}

describe.each(Object.entries({ ...forms, ...unshared }))('a step at a server with %s', (_form, entry) => {
  it('pauses after a question that nobody answered, whatever the tool then returns', () =>
    scenario(entry, async (office) => {
      await office.post('bob', 'pid')
      for (const tool of ['remove', 'removeAsTask'])
        for (const input of [{ isWary: true }, { isCareless: true, afterMs: 250 }]) {
          const run = await office.run('bob', tool, { file: 'a', ...input }, { idempotent: true })
          expect(run).toMatchObject({ status: 'paused', steps: { s: { status: 'unknown', attempts: 1 } } })
          expect(run.steps.s.error.message).toMatch(/got no confirmation; .*"questions: false"/)
        }
    }))
})

describe("a step on its user's own process", () => {
  it('is not failed by the restart that "questions: false" causes', () =>
    scenario(unshared['no flag'], async (office) => {
      const { cluster } = office
      const { id } = await office.run('bob', 'remove', { file: 'a', isWary: true })
      await cluster.admin('PATCH /servers/files', { questions: false })
      await cluster.serverWhen('files', ({ updating, isServing }) => !updating && isServing)
      const retry = async () => {
        await cluster.admin(`POST /runs/${id}/resolve`, { outcome: 'retry' })
        await cluster.time.sleep(5000)
        return cluster.admin(`GET /runs/${id}`)
      }
      const told = await retry()
      expect([told.status, told.steps.s.error.message]).toEqual(['paused', expect.stringContaining('was not sent')])
      expect([(await retry()).status, office.deleted]).toEqual(['succeeded', ['a']])
    }))

  it('pauses if the server asks although it was told that nobody can answer', () =>
    scenario({ isolation: 'auto' }, async (office) => {
      const waiting = office.run('bob', 'wait', { ms: 5000 })
      await office.cluster.time.sleep(3000)
      for (const process of office.processes) void process.ask(question, { message: 'Sure?' })
      expect((await waiting).status).toBe('paused')
    }))

  it("pauses if the user's own client is asked in its place, and declines", () =>
    scenario(unshared['no flag'], async (office) => {
      const ann = await office.connect('ann')
      const waiting = ann.call('wait', { ms: 3000 })
      const run = await office.run('ann', 'remove', { file: 'a', afterMs: 500 })
      expect([run.status, await waiting, ann.texts(question)]).toEqual(['paused', 'waited', ['Delete a?']])
    }))

  const wait = (office: Office) => office.run('ann', 'wait', { ms: 3000 })
  const during = async (office: Office, event: () => unknown) => {
    await office.post('ann', 'pid')
    const running = wait(office)
    await office.cluster.time.sleep(1000)
    await event()
    return running
  }
  const askAll = (office: Office, method: string) => Promise.all(office.processes.map((each) => each.ask(method)))
  const remove = async (office: Office, name: string, options = {}) =>
    (await office.connect(name, options)).call('remove', { file: 'a' })
  const plainUses: Record<string, [play: (office: Office) => Promise<{ status: string }>, keys?: object]> = {
    'asks nothing': [wait],
    'has "questions: false"': [(office) => office.run('ann', 'remove', { file: 'a' }), { questions: false }],
    'asks despite "questions: false"': [(o) => during(o, () => askAll(o, question)), { questions: false }],
    'asks for sampling': [(office) => during(office, () => askAll(office, 'sampling/createMessage'))],
    'asks for roots': [(office) => during(office, () => askAll(office, 'roots/list'))],
    'sends a ping': [(office) => during(office, () => askAll(office, 'ping'))],
    'asks the same user, who accepts': [(office) => during(office, () => remove(office, 'ann', { answer: accept }))],
    'asks another user, who declines': [(office) => during(office, () => remove(office, 'bob'))],
    'has asked the same user before': [(office) => remove(office, 'ann').then(() => wait(office))],
    'has asked an earlier run': [(o) => o.run('ann', 'remove', { file: 'a', isWary: true }).then(() => wait(o))],
    'asks after the step has ended': [(office) => office.run('ann', 'removeLater', { file: 'a' })],
  }
  it.each(Object.entries(plainUses))('succeeds if the server %s', (_use, [play, keys]) =>
    scenario({ ...unshared['no flag'], ...keys }, async (office) => {
      expect((await play(office)).status).toBe('succeeded')
    }),
  )
})

describe('a shared server', () => {
  it('dismisses a question of a kind that the waiting client lacks', () =>
    scenario(stateless, async (office) => {
      const ann = await office.connect('ann', { answer: accept })
      expect(await ann.call('remove', { file: 'a', mode: 'url', isCareless: true })).toMatch(dismissed)
      expect([ann.received, office.deleted]).toEqual([[], []])
    }))

  it("names the remedy in a server's own error, and if its SDK refuses to ask for sampling", () =>
    scenario(stateless, async (office) => {
      const plain = await office.connect('ann', { capabilities: {} })
      expect(await plain.call('insist', { isRpcError: true })).toMatch(
        /^failed: Method not found\nNote: .*"questions: false"/,
      )
      expect(await plain.call('fail', { text: 'Client does not support sampling' })).toMatch(/\nNote: .*--stateful/)
    }))

  it('asks after its node was killed', () =>
    scenario(stateless, async (office) => {
      const { cluster } = office
      office.processes[0].machine.kill()
      await cluster.waitFor('a process', () => office.processes.length > 0, 120_000)
      await cluster.serverWhen('files', ({ isServing }) => isServing)
      await cluster.time.sleep(2000)
      for (const client of await office.two()) expect(await client.call('remove', { file: 'a' })).toBe('kept')
    }))

  it('has one process for each personal account, which asks its user', () =>
    scenario({ ...stateless, env: personal }, async (office) => {
      const [ann, bob] = await office.two()
      const answers = await Promise.all([ann.call('remove', { file: 'a' }), bob.call('remove', { file: 'b' })])
      expect([answers, ann.texts(question), bob.texts(question)]).toEqual([
        ['kept', 'kept'],
        ['Delete a?'],
        ['Delete b?'],
      ])
      expect(await office.post('ann', 'pid')).toBe(await ann.call('pid'))
      expect(office.processes.map(({ link }) => link.env.TOKEN)).toEqual(['token-of-ann', 'token-of-bob'])
    }))

  it('drops log messages once two users have called it', () =>
    scenario(stateless, async (office) => {
      const [ann, bob] = await office.two()
      await ann.call('logLater', { text: 'a' })
      expect([await bob.call('wait', { ms: 1000 }), bob.received]).toEqual(['waited', []])
    }))

  it("does not give a log message to the next holder of a key's name", () =>
    scenario(forms['isolation: shared'], async (office) => {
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
})

it.each([stateless, forms['--volume'], { state: 'stateful' }, { isolation: 'session' }, {}])(
  'tells every process that nobody can answer with questions: false, and says so: %j',
  (entry) =>
    scenario({ ...entry, questions: false }, async (office) => {
      expect((await office.show()).notes).toEqual([expect.stringContaining('cannot ask its users')])
      const ann = await office.connect('ann', { capabilities: { ...elicitation, sampling: {} } })
      expect([await ann.call('capabilities'), await ann.call('remove', { file: 'a' })]).toEqual([
        '[null,null]',
        'deleted',
      ])
    }),
)

describe('a tool that is listed only to a client with sampling', () => {
  const options = { capabilities: { sampling: {} }, path: '/mcp' }

  it.each([
    ['no flag', { state: 'unknown' }, {}],
    ['no flag and no authentication', { state: 'unknown' }, { auth: {} }],
    ['--user-volumes', { state: 'unknown', volume: { per: 'principal' }, isolation: 'principal' }, {}],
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
    scenario({ questions: true, env: { START_MS: '3000' } }, async (office) => {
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
})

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

it('asks 50 users on one process', () =>
  scenario(stateless, async (office) => {
    const users = await Array.fromAsync({ length: 50 }, (_, index) => office.connect(`user${index}`))
    for (const [index, user] of users.entries()) expect(await user.call('remove', { file: index })).toBe('kept')
    expect(users.map((user) => user.texts(question))).toEqual(users.map((_, index) => [`Delete ${index}?`]))
    expect(office.processes).toHaveLength(1)
  }))
