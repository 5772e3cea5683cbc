/** A server's questions and log messages reach the right user, with each form that `server add` writes. */
import { describe, expect, it } from 'vitest'
import { simulate, type Cluster } from '../world/cluster.ts'
import { McpClient } from '../world/mcp-client.ts'

const elicitation = { elicitation: {} }
const question = 'elicitation/create'
const logMessage = 'notifications/message'

/** `deleted` gets each file that a tool has deleted. */
function files(deleted: string[]) {
  let starts = 0
  return async (process) => {
    if (process.link.env?.LOCKS && process.machine.children.size > 1)
      throw new Error('EADDRINUSE: address already in use')
    if (process.link.env?.WAITS_FOR_LOCK) while (process.machine.children.size > 1) await process.sleep(100)
    starts += 1
    if (starts === Number(process.link.env?.FAILING_START)) throw new Error('503 Service Unavailable')
    await process.sleep(Number(process.link.env?.START_MS ?? 100))
    const confirm = async (file: string) => {
      const { result, error } = await process.ask(question, { message: `Delete ${file}?` })
      // Such a server takes "Method not found" for a client that cannot answer.
      if (error !== undefined && error.code !== -32_601) throw new Error(error.message)
      return error !== undefined || result.action === 'accept'
    }
    const tools = {
      pid: () => `${process.machine.id} ${process.pid}`,
      capabilities: () => JSON.stringify([process.clientCapabilities.elicitation, process.clientCapabilities.sampling]),
      wait: ({ ms }) => process.sleep(ms).then(() => 'waited'),
      async remove({ file, afterMs = 0 }) {
        await process.sleep(afterMs)
        if (process.clientCapabilities.elicitation && !(await confirm(file))) return 'kept'
        deleted.push(file)
        return 'deleted'
      },
      async insist({ method = question, isRpcError = false }) {
        const { result, error } = await process.ask(method, { message: 'Sure?' })
        if (error !== undefined && isRpcError) return { rpcError: error }
        if (error !== undefined) throw new Error(error.message)
        return JSON.stringify(result)
      },
      checkFirst() {
        throw new Error('Client does not support form elicitation.')
      },
      shrug: () => process.ask(question, { message: 'Sure?' }).then(() => 'done anyway'),
      askLater({ file }) {
        void process.sleep(500).then(() => confirm(file).catch(() => false))
        return 'later'
      },
      removeLater({ file }) {
        tools.remove({ file, afterMs: 500 }).catch(() => undefined)
        return 'later'
      },
      logLater({ text }) {
        const log = (level: string) => process.send({ method: logMessage, params: { level, data: `${level} ${text}` } })
        void process.sleep(500).then(() => ['info', 'error'].forEach(log))
        return 'later'
      },
      query() {
        const holder = [...process.machine.children].find((each) => each.hasLock) ?? process
        if (holder !== process) throw new Error('IO Error: Could not set lock on file "a.db"')
        process.hasLock = true
        process.holdsFileLock = !process.link.env?.HIDES_LOCK
        return 'rows'
      },
      lockOwnFile: () => ((process.holdsFileLock = true), 'locked'),
      bind() {
        throw new Error('docker: bind 0.0.0.0:8080: address already in use')
      },
      summarize: () => 'summary',
    }
    const subscribed = new Set()
    const tasks = new Set()
    process.subscribed = subscribed
    process.touch = (uri) => subscribed.has(uri) && process.send({ method: updated, params: { uri } })
    const listed = () =>
      Object.keys(tools).filter((name) => name !== 'summarize' || process.clientCapabilities.sampling)
    return {
      tools: { ...tools, begin: () => (tasks.add('t1'), { task: { taskId: 't1', status: 'working' } }) },
      stopMs: Number(process.link.env?.STOP_MS ?? 5),
      capabilities: { tools: {}, logging: {}, completions: {}, resources: { subscribe: true } },
      methods: {
        'tools/list': () => ({ tools: listed().map((name) => ({ name, inputSchema: { type: 'object' } })) }),
        'resources/list': () => ({ resources: [] }),
        'resources/templates/list': () => ({ resourceTemplates: [] }),
        'resources/subscribe': ({ uri }) => (subscribed.add(uri), {}),
        'resources/unsubscribe': ({ uri }) => (subscribed.delete(uri), {}),
        'tasks/get': ({ taskId }) => ({ taskId, status: tasks.has(taskId) ? 'working' : 'failed' }),
        'logging/setLevel': () => ({}),
        'completion/complete': () => process.sleep(1000).then(() => ({ completion: { values: [] } })),
      },
    }
  }
}

const updated = 'notifications/resources/updated'

class Office {
  readonly deleted: string[] = []
  readonly #keys = new Map<string, string | null>()
  cluster: Cluster
  hasAuthentication = true

  async keyOf(name: string): Promise<string | null> {
    if (!this.hasAuthentication) return null
    if (!this.#keys.has(name)) {
      const { key } = await this.cluster.admin('POST /keys', { name, roles: ['client'] })
      await this.cluster.must(key, 'PUT /credentials/token?personal=true', { value: `token-of-${name}` })
      await this.cluster.time.sleep(200)
      this.#keys.set(name, key)
    }
    return this.#keys.get(name)
  }

  async connect(name: string, options = {}): Promise<McpClient> {
    const key = await this.keyOf(name)
    return McpClient.connect(this.cluster, { key, capabilities: elicitation, path: '/mcp/files', ...options })
  }

  /** Two users who have both called the server. */
  async two(options = {}): Promise<McpClient[]> {
    const clients = [await this.connect('ann', options), await this.connect('bob', options)]
    for (const client of clients) await client.call('pid')
    return clients
  }

  async add(entry: object): Promise<void> {
    await this.cluster.admin('POST /servers', {
      name: 'files',
      command: 'files',
      rollout: { healthyMs: 200 },
      ...entry,
    })
    await this.cluster.serverWhen('files', ({ isServing }) => isServing)
    await this.cluster.time.sleep(500)
  }

  show() {
    return this.cluster.admin('GET /servers/files')
  }

  get processes() {
    return this.cluster.processesOf('files')
  }
}

const stateless = { state: 'stateless' }
const personal = { TOKEN: '${personal:token}' }

function scenario(entry: object, play: (office: Office) => Promise<void>, config = {}) {
  const office = new Office()
  const script = files(office.deleted)
  return simulate({ config, scripts: { files: script, 'files.test': script } }, async (cluster) => {
    Object.assign(office, { cluster, hasAuthentication: !('auth' in config) })
    await office.add(entry)
    await play(office)
  })
}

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

  it('fails a call whose process cannot start, and names the key', () =>
    scenario({ ...stateless, env: { LOCKS: '1' } }, async (office) => {
      await (await office.connect('cy', { capabilities: {} })).call('pid')
      const ann = await office.connect('ann')
      expect(await ann.call('remove', { file: 'a' })).toMatch(/^failed: .*"questions: false"/)
      expect(office.deleted).toEqual([])
    }))

  it.each([{ LOCKS: '1' }, { WAITS_FOR_LOCK: '1' }])('serves a caller that cannot answer at once, with %j', (env) =>
    scenario({ ...stateless, env }, async (office) => {
      const [{ pid }] = office.processes
      const running = (await office.connect('ann')).call('wait', { ms: 20_000 }).catch(() => 'failed')
      await office.cluster.time.sleep(2000)
      const plain = await office.connect('cy', { capabilities: {} })
      const began = office.cluster.time.elapsed
      expect(await plain.call('pid')).toMatch(new RegExp(` ${pid}$`))
      expect(office.cluster.time.elapsed - began).toBeLessThan(1000)
      expect(await running).toMatch(/^failed/)
    }),
  )

  it.each([
    [{}, null],
    [{ FAILING_START: '2' }, null],
    [{ LOCKS: '1' }, expect.stringMatching(/EADDRINUSE[^;]*$/)],
    [{ WAITS_FOR_LOCK: '1' }, expect.stringMatching(/initialize[^;]*$/)],
    [{ ...personal, LOCKS: '1' }, null],
  ])('tells whether a second process starts, with %j', (env, failure) =>
    scenario({ ...stateless, env }, async (office) => {
      const pids = office.processes.map(({ pid }) => pid)
      expect(await office.cluster.admin('POST /servers/files/probe', {}, { timeoutMs: 300_000 })).toEqual({ failure })
      expect(office.processes.map(({ pid }) => pid)).toEqual(pids)
    }),
  )

  it('still asks its first user after a probe', () =>
    scenario(stateless, async (office) => {
      await office.cluster.admin('POST /servers/files/probe', {})
      expect(await (await office.connect('ann')).call('remove', { file: 'a' })).toBe('kept')
    }))

  it.each([{}, personal])('takes a file lock from another process before the main one needs it, with %j', (env) =>
    scenario({ ...stateless, env }, async (office) => {
      const [ann, plain] = [await office.connect('ann'), await office.connect('ann', { capabilities: {} })]
      await plain.call('pid')
      expect(await ann.call('query')).toBe('rows')
      const running = ann.call('wait', { ms: 3000 })
      await office.cluster.time.sleep(500)
      expect(await Promise.all([plain.call('query'), plain.call('query'), running])).toEqual(['rows', 'rows', 'waited'])
      expect(await ann.call('query')).toMatch(/^failed: .*set lock.*questions=false --force/s)
      expect(await plain.call('query')).toBe('rows')
    }),
  )

  it('reports a conflict between the processes of two clients that can answer, for five minutes', () =>
    scenario(stateless, async (office) => {
      const problems = async () => (await office.show()).problems.map(({ message }) => message)
      expect(await (await office.connect('ann')).call('query')).toBe('rows')
      expect(await problems()).toEqual([])
      const bob = await office.connect('bob', { capabilities: { sampling: {} } })
      expect(await bob.call('query')).toMatch(/^failed: .*questions=false --force/s)
      expect(await problems()).toEqual([expect.stringMatching(/failed on a file lock.*questions=false --force/)])
      await office.cluster.time.sleep(310_000)
      expect(await problems()).toEqual([])
    }))

  it('makes later calls wait too, while the process that has the lock is exiting', () =>
    scenario({ ...stateless, env: { STOP_MS: '1000' } }, async (office) => {
      const plain = await office.connect('cy', { capabilities: {} })
      await (await office.connect('ann')).call('query')

      const calls = [0, 30, 400].map((ms) => office.cluster.time.sleep(ms).then(() => plain.call('query')))
      expect(await Promise.all(calls)).toEqual(['rows', 'rows', 'rows'])
    }))

  it.each([
    ['ten seconds', false, 11_000],
    ['not at all, once it has such a lock too', true, 1000],
  ])('waits for a busy process with a lock of its own: %s', (_how, hasOwnLock, limitMs) =>
    scenario(stateless, async (office) => {
      const [ann, plain] = [await office.connect('ann'), await office.connect('cy', { capabilities: {} })]
      if (hasOwnLock) await plain.call('lockOwnFile')
      await ann.call('lockOwnFile')
      const running = ann.call('wait', { ms: 25_000 })
      await office.cluster.time.sleep(500)
      const began = office.cluster.time.elapsed
      expect(await plain.call('pid')).toMatch(/^n\d \d+$/)
      expect(office.cluster.time.elapsed - began).toBeLessThan(limitMs)
      expect(await running).toBe('waited')
    }),
  )

  it("reports no problem for another program's port", () =>
    scenario(stateless, async (office) => {
      await (await office.connect('ann')).call('pid')
      expect(await (await office.connect('cy', { capabilities: {} })).call('bind')).toMatch(/^failed: /)
      expect((await office.show()).problems).toEqual([])
    }))

  it('leaves a process without a lock alone when the main one first runs a tool', () =>
    scenario(stateless, async (office) => {
      const ann = await office.connect('ann')
      const pid = await ann.call('pid')
      expect(await (await office.connect('cy', { capabilities: {} })).call('query')).toBe('rows')
      expect(await ann.call('pid')).toBe(pid)
    }))

  it('gives the main process a lock that the node cannot see after one failure, and names the key', () =>
    scenario({ ...stateless, env: { HIDES_LOCK: '1' } }, async (office) => {
      const [ann, plain] = [await office.connect('ann'), await office.connect('cy', { capabilities: {} })]
      const advice = /^failed: .*set lock.*questions=false --force/s
      expect(await ann.call('query')).toBe('rows')
      expect(await plain.call('query')).toMatch(advice)
      await office.cluster.time.sleep(1000)
      expect(await plain.call('query')).toBe('rows')
      expect(await ann.call('query')).toMatch(advice)
    }))

  it.each([
    ['fails', { ...personal, LOCKS: '1' }],
    ['waits', { ...personal, WAITS_FOR_LOCK: '1' }],
  ])("serves an account's client that cannot answer after one that can, if a second process %s", (_how, env) =>
    scenario({ ...stateless, env }, async (office) => {
      const ann = await office.connect('ann')
      const plain = await office.connect('ann', { capabilities: {} })
      expect(await ann.call('remove', { file: 'a' })).toBe('kept')
      const running = ann.call('wait', { ms: 3000 })
      await office.cluster.time.sleep(500)
      const calls = [plain.call('pid'), plain.call('pid'), running]
      await office.cluster.time.sleep(1000)
      const late = ann.call('remove', { file: 'a' })
      const [pid, ...others] = await Promise.all(calls)
      expect([pid, ...others]).toEqual([expect.stringMatching(/^n\d \d+$/), pid, 'waited'])
      await late
      expect([await plain.call('pid'), office.deleted]).toEqual([pid, []])
    }),
  )

  it('ends a subscribed process too, if the main one cannot start beside it', () =>
    scenario({ ...stateless, env: { ...personal, LOCKS: '1' } }, async (office) => {
      await (await office.connect('ann')).request('resources/subscribe', { uri: 'file:///a' })
      const plain = await office.connect('ann', { capabilities: {} })
      await plain.request('resources/subscribe', { uri: 'file:///b' })
      await office.cluster.time.sleep(60_000)
      expect(office.processes.map(({ subscribed }) => [...subscribed])).toEqual([['file:///b']])
    }))

  it('keeps tasks and subscriptions while the main process starts slowly', () =>
    scenario({ ...stateless, env: { ...personal, START_MS: '20000' } }, async (office) => {
      const [ann, bob] = [await office.connect('ann'), await office.connect('ann', { capabilities: { sampling: {} } })]
      await ann.request('tools/call', { name: 'begin', task: {} })
      await bob.request('resources/subscribe', { uri: 'file:///b' })
      const pids = [await ann.call('pid'), await bob.call('pid')]
      expect(await (await office.connect('ann', { capabilities: {} })).call('pid')).toMatch(/^n\d \d+$/)
      expect([await ann.call('pid'), await bob.call('pid')]).toEqual(pids)
    }))

  it('reports that clients which can answer get no process, while other calls succeed', () =>
    scenario({ ...stateless, env: { LOCKS: '1' } }, async (office) => {
      const plain = await office.connect('cy', { capabilities: {} })
      const problems = async () => (await office.show()).problems.map(({ message }) => message)
      await plain.call('pid')
      expect(await problems()).toEqual([])
      await (await office.connect('ann')).call('pid')
      expect(await plain.call('pid')).toMatch(/^n\d \d+$/)
      expect(await problems()).toEqual([expect.stringMatching(/clients that can answer .* did not start/)])
      await office.cluster.time.sleep(310_000)
      expect(await problems()).toEqual([])
    }))

  it('warns if all calls fail because their process cannot start', () =>
    scenario({ ...stateless, env: { LOCKS: '1' } }, async (office) => {
      await (await office.connect('cy', { capabilities: {} })).call('pid')
      const ann = await office.connect('ann')
      for (let count = 0; count < 20; count += 1) {
        expect(await ann.call('pid')).toMatch(/^failed: /)
        await office.cluster.time.sleep(6000)
      }
      const { alerts } = await office.cluster.admin('GET /status')
      expect(alerts.map(({ rule }) => rule)).toContain('server_calls_failing')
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

  it.each(['an update', 'a drain'])('makes no call wait for a start during %s', (change) =>
    scenario({ ...stateless, env: { START_MS: '3000' } }, async (office) => {
      const { cluster } = office
      const [{ machine: host }] = office.processes
      const ann = await office.connect('ann', { machine: cluster.machines.find((each) => each !== host) })
      await ann.call('remove', { file: 'a' })
      const pids = new Set([await ann.call('pid')])
      if (change === 'a drain') await cluster.admin(`POST /nodes/${host.id}/drain`, {})
      else await cluster.admin('PATCH /servers/files', { env: { TAG: '2' } })
      for (let count = 0; count < 400 && pids.size < 2; count += 1) {
        const began = cluster.time.elapsed
        pids.add(await ann.call('pid'))
        expect(cluster.time.elapsed - began).toBeLessThan(3000)
        await cluster.time.sleep(1000)
      }
      expect([...pids]).toEqual([expect.stringMatching(/^n\d \d+$/), expect.stringMatching(/^n\d \d+$/)])
    }),
  )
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
    ['set questions: true', { state: 'unknown', isolation: 'shared' }],
    ['set questions: true', { command: undefined, url: 'http://files.test/mcp', isolation: 'shared' }],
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

it('writes no key and refuses one below its feature level', () =>
  scenario(
    stateless,
    async (office) => {
      expect((await office.cluster.admin('GET /servers/files/entry')).entry).not.toHaveProperty('questions')
      await expect(office.cluster.admin('PATCH /servers/files', { questions: true })).rejects.toThrow(/level 12/)
    },
    { cluster: { featureLevelMax: 11 } },
  ))
