/** Policies, lists and entries apply to each user as their author meant. */
import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'

const scripts = {
  /** Lists a resource, a template and a prompt for each note that it has saved. */
  notes(process) {
    const notes: string[] = []
    return {
      tools: {
        save({ name }) {
          notes.push(name)
          for (const list of ['resources', 'prompts']) process.send({ method: `notifications/${list}/list_changed` })
          return 'saved'
        },
      },
      capabilities: { tools: {}, resources: { listChanged: true }, prompts: { listChanged: true } },
      methods: {
        'resources/list': () => ({ resources: notes.map((name) => ({ name, uri: `note://${name}` })) }),
        'resources/templates/list': () => ({
          resourceTemplates: notes.map((name) => ({ name, uriTemplate: `note://${name}/{page}` })),
        }),
        'resources/read': ({ uri }) => ({ contents: [{ uri, text: 'the note' }] }),
        'prompts/list': () => ({ prompts: notes.map((name) => ({ name })) }),
        'prompts/get': () => ({ messages: [] }),
      },
    }
  },
}

const hire = async (cluster, name: string, role: string, more = {}) =>
  cluster.admin('POST /keys', { name, roles: [role], ...more })

it("lists what a user's own process offers through the HTTP API of every node, and only to that user", () =>
  simulate({ scripts }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 's', command: 'notes' })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    const [ada, bob] = [await hire(cluster, 'ada', 'client'), await hire(cluster, 'bob', 'client')]
    await cluster.time.sleep(1000)
    await cluster.must(ada.key, 'POST /tools/s__save/call', { arguments: { name: 'diary' } })
    await cluster.time.sleep(2000)
    const [n1, n2, n3] = cluster.machines
    const ask = async ({ key }, machine, route: string, input?: object) =>
      (await cluster.send(key, route, input, { machine })).body

    // Each kind of request is the first at one node, so no other has loaded the lists for it.
    expect(await ask(ada, n1, 'GET /resources')).toMatchObject({
      resources: [{ uri: 'note://diary' }],
      resourceTemplates: [{ uriTemplate: 'note://diary/{page}' }],
    })
    expect(await ask(ada, n1, 'GET /prompts')).toMatchObject({ prompts: [{ name: 's__diary' }] })
    expect(await ask(ada, n2, 'POST /prompts/s__diary/get', {})).toMatchObject({ server: 's' })
    expect(await ask(ada, n2, 'POST /resources/read', { uri: 'note://diary' })).toMatchObject({ server: 's' })
    expect((await ask(ada, n3, 'GET /offer')).servers).toContainEqual(
      expect.objectContaining({ name: 's', prompts: 1, resources: 2 }),
    )
    for (const route of ['GET /resources', 'GET /prompts'])
      expect(JSON.stringify(await ask(bob, n1, route))).not.toContain('diary')
  }))

it('refuses a policy that names a key by an id which it does not have', () =>
  simulate({ nodes: 1, scripts }, async (cluster) => {
    const policyOf = (when: string, name = 'p') => ({ name, tools: ['s__*'], when, deny: 'not you' })
    const refusalOf = async (...policies: object[]) =>
      (await cluster.send(adminKey, 'PUT /settings/policies', policies)).body.error?.message
    const earlier = policyOf('principal.id == "key:ada"', 'earlier')
    expect(await refusalOf(earlier)).toBeUndefined()
    const { principal: ada } = await hire(cluster, 'ada', 'client', { fresh: true })
    for (const name of ['bob', 'system']) await hire(cluster, name, 'client')

    const misnamed = {
      'principal.id == "key:ada"': ada,
      '"key:ada" == principal.id && tool == "s__save"': ada,
      'principal.id in ["key:bob", "key:ada"]': ada,
      'principal.id != "key:ada"': ada,
      'principal.id.startsWith("key:") && principal.id == "key:ada"': ada,
      'principal.id == "key:ada#00000000"': ada,
      'principal.id == "ada"': ada,
      'principal.id == "key:bob#00000000"': 'key:bob',
      'principal.id == "bob"': 'key:bob',
    }
    for (const [when, id] of Object.entries(misnamed))
      expect(await refusalOf(earlier, policyOf(when)), when).toContain(`write "${id}"`)

    await cluster.admin('POST /invitations', { name: 'eve', roles: ['client'], fresh: true })
    await cluster.admin('POST /invitations', { name: 'joe', roles: ['client'] })
    expect(await refusalOf(policyOf('principal.id == "key:eve"'))).toContain('principal.id.startsWith("key:eve#")')

    const plain = [
      'principal.id.startsWith("key:eve#")',
      'principal.id == "key:joe"',
      `principal.id == "${ada}"`,
      `principal.id in ["key:ada", "${ada}"]`,
      'principal.id == "key:ada" || principal.id.startsWith("key:ada#")',
      'principal.id.startsWith("key:ada")',
      'principal.id == "key:bob"',
      'principal.id == "key:adam"',
      'principal.id == "key:starts-next-week"',
      'principal.id == "jwt:ada"',
      'principal.id != "system"',
      'arguments.owner == "key:ada"',
      '"client" in principal.roles',
    ]
    for (const when of plain) expect(await refusalOf(earlier, policyOf(when)), when).toBeUndefined()
  }))

it('shows the arguments of a server only to those who may change it', () => {
  const entry = { command: 'notes', args: ['localhost', 'hunter-two'] }
  return simulate({ nodes: 1, scripts, config: { mcpServers: { filed: entry } } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 's', ...entry })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    const added = ['/servers/s', '/servers/s/versions', '/servers/s/entry']
    const routes = [...added, '/servers/filed', '/servers', '/status', '/servers/s/logs']
    async function showing(key: string) {
      const found: string[] = []
      for (const route of routes)
        if (JSON.stringify(await cluster.must(key, `GET ${route}`)).includes('hunter-two')) found.push(route)
      return found
    }
    const { key: viewer } = await hire(cluster, 'vera', 'viewer')
    expect(await showing(viewer)).toEqual([])
    expect((await cluster.must(viewer, 'GET /servers/s')).definition).toMatchObject({
      command: 'notes',
      args: ['[redacted]', '[redacted]'],
    })
    expect(await showing((await hire(cluster, 'olga', 'operator')).key)).toEqual(added)
    expect(await showing(adminKey)).toEqual([...added, '/servers/filed'])
  })
})
