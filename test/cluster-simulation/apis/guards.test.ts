/** An API's restrictions hold for every form of a body, and a new document does not lift them silently. */
import { expect, it } from 'vitest'
import { apply } from '../apply/applying.ts'
import { withApi } from './with-api.ts'

async function upload(cluster, remove = 'removeOrder') {
  const operation = (operationId) => ({ operationId, responses: {} })
  const paths = { '/orders': { get: operation('getOrders'), post: operation('getToken'), delete: operation(remove) } }
  const document = Buffer.from(JSON.stringify({ openapi: '3.1.0', info: {}, paths }))
  const headers = { 'content-type': 'application/octet-stream' }
  return { digest: (await cluster.admin('POST /api-documents', document, { headers })).digest }
}

async function liftedBy(cluster, patch) {
  const { liftedRules = [] } = await cluster.admin('PATCH /servers/s?dryRun=true', patch)
  return liftedRules.map((text) => text.replace(/, but .* with (.*), which.*/, ', not $1'))
}

it('denies a payment in every form, through every node and in policy test', () => {
  const policies = [{ name: 'p', tools: ['s__post'], when: 'arguments.?body.amount.orValue(0) > 100', deny: 'No' }]
  return withApi({ nodes: 3, config: { policies } }, async ({ cluster, api, call }) => {
    const formsOf = (payment) => [{ body: payment }, { form: payment }, { text: JSON.stringify(payment) }]
    for (const given of formsOf({ amount: 500 })) {
      expect((await call('post', given)).error.code).toBe('denied')
      expect((await cluster.admin('POST /policies/test', { tool: 's__post', arguments: given })).decision).toBe('deny')
    }
    for (const given of formsOf({ amount: 5 })) await call('post', given)
    expect(api.requests.map(({ text }) => text)).toEqual(['{"amount":5}', 'amount=5', '{"amount":5}'])
  })
})

it('evaluates every row of a large table, also in policy test', () => {
  const policies = [{ name: 'p', tools: ['s__post'], when: 'arguments.?body.amount.orValue(0) > 100', deny: 'No' }]
  return withApi({ config: { policies } }, async ({ cluster, api, call }) => {
    const rows = Array.from({ length: 6000 }, (_, index) => `${index / 100},900`)
    const table = (...more) => ({
      headers: { 'content-type': 'text/csv' },
      text: ['amount,tax amount', ...rows, ...more].join('\n'),
    })
    const tested = (given) => cluster.admin('POST /policies/test', { tool: 's__post', arguments: given })
    expect((await call('post', table('500,1'))).error).toMatchObject({ code: 'denied', details: { policy: 'p' } })
    expect(await tested(table('500,1'))).toMatchObject({ decision: 'deny', reason: 'No' })
    expect(await tested(table())).toMatchObject({ decision: 'allow' })
    await call('post', table())
    expect(api.requests.map(({ text }) => text)).toEqual([table().text])
  })
})

it('names a deny list that a new, changed or removed document would lift', () =>
  withApi({ entry: { deny: { tools: ['delete'] } } }, async ({ cluster }) => {
    const api = await upload(cluster)
    expect(await liftedBy(cluster, { api })).toEqual(['deny restricts delete, not removeOrder'])
    for (const mended of [{ deny: { tools: ['delete', 'remove*'] } }, { deny: null }, { allow: ['getOrders'] }])
      expect(await liftedBy(cluster, { api, ...mended })).toEqual([])

    const files = { mcpServers: { s: { url: 'http://api.test/v1', api, deny: ['delete'] } } }
    expect((await apply(cluster, files, { takeOver: true })).warnings.join()).toContain('deny restricts delete')
    expect((await cluster.admin('GET /servers/s')).warnings.join()).toContain('DELETE requests, deny removeOrder')

    await cluster.admin('PATCH /servers/s', { deny: { tools: ['removeOrder'] } })
    const renamed = await upload(cluster, 'dropOrder')
    expect(await liftedBy(cluster, { api: renamed })).toEqual(['deny restricts removeOrder, not dropOrder'])
    expect(await liftedBy(cluster, { api: { digest: null } })).toEqual(['deny restricts removeOrder, not delete'])
  }))

it('tells apply of a lifted rule also if its role may not preview changes', () =>
  withApi({}, async ({ cluster }) => {
    const operations = ['auth.*', 'managed.*', 'server.*', 'settings.show', 'group.*', 'workflow.*', 'policy.list']
    await cluster.admin('PUT /settings/auth.roles', { deployer: { tools: ['*'], operations } })
    const { key } = await cluster.admin('POST /keys', { name: 'ci', roles: ['deployer'] })
    const filesWith = (api) => ({ mcpServers: { t: { url: 'http://api.test/v1', api, deny: ['delete'] } } })
    await apply(cluster, filesWith(true), { key })
    const { plan } = await apply(cluster, filesWith(await upload(cluster)), { key, onlyCompares: true })
    expect([plan.consequences, plan.liftedRules]).toEqual([[], [expect.stringContaining('restrict')]])
  }))

it('names the roles, groups and policies that would be lifted, and no others', () =>
  withApi({}, async ({ cluster }) => {
    await cluster.admin('PUT /settings/auth.roles', { reader: { tools: ['s__get*'] }, exact: { tools: ['s__get'] } })
    await cluster.admin('PUT /groups/safe', { include: ['s__*'], exclude: ['s__delete'] })
    await cluster.admin('PUT /settings/policies', [
      { name: 'named', tools: ['s__delete'], deny: 'No' },
      { name: 'prepared', tools: ['s__delete', 's__remove*'], deny: 'No' },
      { name: 'compared', tools: ['s__*'], when: 'tool == "s__post"', deny: 'No' },
      { name: 'path', tools: ['s__get*'], when: 'arguments.?path.orValue("") == "/orders"', deny: 'No' },
      { name: 'body', tools: ['s__*'], when: 'arguments.?body.amount.orValue(0) > 1', deny: 'No' },
    ])
    expect((await liftedBy(cluster, { api: await upload(cluster) })).toSorted()).toEqual([
      'group safe restricts delete, not removeOrder',
      'policy "compared" restricts post, not getToken',
      'policy "named" restricts delete, not removeOrder',
      'policy "path" restricts get, not getOrders',
      'role "reader" restricts post, not getToken',
    ])
  }))

it('names a condition that loses its tool, its argument or its form of the body', () =>
  withApi({}, async ({ cluster, upload: store }) => {
    const documentWith = (flag) => {
      const parameters = [
        { name: 'path', in: 'path', required: true },
        { name: flag, in: 'query' },
      ]
      const requestBody = { content: { 'application/x-www-form-urlencoded': { schema: { type: 'object' } } } }
      const post = { operationId: 'save', requestBody }
      const item = { parameters, get: { operationId: 'read' }, post, delete: { operationId: 'drop' } }
      return store({ openapi: '3.1.0', info: {}, paths: { '/files/{path}': item } })
    }
    const denying = (conditions) =>
      cluster.admin(
        'PUT /settings/policies',
        Object.entries(conditions).map(([name, when]) => ({ name, when, tools: ['s__*'], deny: 'No' })),
      )
    await denying({
      form: 'arguments.?form.amount.orValue(0) > 1',
      path: 'arguments.path.startsWith("/files/private")',
      suffix: 'tool.endsWith("delete") && principal.id != "key:ada"',
      bothForms: 'arguments.?form.amount.orValue(0) > 1 || arguments.?body.amount.orValue(0) > 1',
      onlyJson: 'has(arguments.text) || has(arguments.form)',
      onlyGet: 'tool != "s__get"',
      otherServer: 'tool == "t__get" && has(arguments.query)',
    })
    const api = await documentWith('force')
    expect(await liftedBy(cluster, { api })).toEqual([
      'policy "form" restricts post, not save',
      expect.stringMatching(/^policy "path" restricts get, post.* delete, not read, save.* drop$/),
      'policy "suffix" restricts delete, not drop',
    ])

    await cluster.admin('PATCH /servers/s', { api })
    await denying({
      renamed: 'tool == "s__drop" && arguments.path == "a" && has(arguments.force)',
      prepared: 'arguments.path == "a" && (has(arguments.force) || has(arguments.hard))',
      kept: 'arguments.path == "force"',
    })
    expect(await liftedBy(cluster, { api: await documentWith('hard') })).toEqual([
      'policy "renamed" restricts drop, not drop',
    ])
  }))
