/** `auth.jwt.subjectClaim`: who a token's user is, and what a change of the claim passes on. */
import { expect, it } from 'vitest'
import { jwt, note, play, tokenFor } from './company.ts'

const byOid = { ...jwt, subjectClaim: 'oid' }
const whoIs = (cluster, token) => cluster.send(token, 'GET /whoami')

/** Returns a function that gives the status of a request in the new session. */
async function openSession(cluster, token) {
  const post = (bearer, method, params, session?) =>
    cluster.fetch('/mcp', {
      method: 'POST',
      headers: {
        authorization: `Bearer ${bearer}`,
        'content-type': 'application/json',
        accept: 'application/json, text/event-stream',
        ...(session && { 'mcp-session-id': session }),
      },
      body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }),
    })
  const params = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo: { name: 'x', version: '1' } }
  const { headers } = await post(token, 'initialize', params)
  return async (bearer) => (await post(bearer, 'tools/list', {}, headers['mcp-session-id'])).status
}

it('removes a leaver by the claim, with her session and her account', () =>
  play({ auth: { jwt: byOid } }, async (cluster) => {
    const ada = tokenFor('pairwise', ['staff'], { oid: 'object-1' })
    const useSession = await openSession(cluster, ada)
    await cluster.must(ada, 'PUT /credentials/token?personal=true', { value: 'the-token-of-ada' })
    expect(await cluster.admin('DELETE /people/jwt:object-1')).toMatchObject({ warnings: [] })
    expect((await whoIs(cluster, ada)).status).toBe(401)
    await cluster.admin('POST /people/jwt:object-1/readmit', {})
    expect(await useSession(ada)).toBe(404)
    expect((await cluster.send(ada, 'POST /tools/mail__note/call', {})).text).not.toContain('the-token-of-ada')
    for (const oid of [undefined, '', ['a'], 2 ** 60])
      expect((await whoIs(cluster, tokenFor('a', ['staff'], { oid }))).text).toContain('auth.jwt.subjectClaim')
  }))

it('passes nothing to an equal value after a change, and keeps a removal', () =>
  play(
    { auth: { jwt: null, roles: { runner: { tools: ['*'], operations: ['workflow.run', 'run.show'] } } } },
    async (cluster) => {
      const store = (section) => cluster.admin('PUT /settings/auth.jwt', { ...section, defaultRoles: ['runner'] })
      await store(jwt)
      const [ada, namesake] = [tokenFor('42', ['staff']), tokenFor('eve', ['staff'], { oid: 42 })]
      await cluster.admin('PUT /workflows/once', { steps: { one: note('hers') } })
      const { id } = await cluster.must(ada, 'POST /workflows/once/runs', {})
      await cluster.must(ada, 'PUT /credentials/token?personal=true', { value: 'the-token-of-ada' })
      const useSession = await openSession(cluster, ada)
      const reachOf = async (token) => ({
        session: await useSession(token),
        run: (await cluster.send(token, `GET /runs/${id}`)).status,
        account: (await cluster.send(token, 'POST /tools/mail__note/call', { arguments: {} })).text.includes('of-ada'),
      })
      await cluster.admin('DELETE /people/jwt:leaver')

      await store(byOid)
      expect((await whoIs(cluster, namesake)).text).toContain('jwt:42')
      expect(await reachOf(namesake)).toEqual({ session: 404, run: 404, account: false })
      const leaver = tokenFor('leaver', ['staff'], { oid: 'new' })
      for (const _ of ['verified', 'cached'])
        expect((await whoIs(cluster, leaver)).text).toContain('jwt:leaver has been removed')

      await store({ ...jwt, subjectClaim: 'sub' })
      expect(await reachOf(ada)).toEqual({ session: 200, run: 200, account: true })
    },
  ))

it.for([
  ['sub', 'oid'],
  ['oid', 'sub'],
  ['oid', 'uid'],
])('passes no server or credential from %s to an equal %s', ([before, after]) =>
  play({ auth: { jwt: null } }, async (cluster) => {
    const store = (subjectClaim) => cluster.admin('PUT /settings/auth.jwt', { ...jwt, subjectClaim })
    const [ada, namesake] = [before, after].map((claim) => tokenFor('other', ['ops'], { [claim]: '42' }))
    const server = (name, TOKEN) => ({ name, command: 'script', env: { TOKEN } })
    await store(before)
    await cluster.must(ada, 'PUT /credentials/shop', { value: 'the-token-of-ada' })
    await cluster.must(ada, 'POST /servers', server('shop', 'written-by-ada'))
    const attemptsOf = async (token) =>
      [
        await cluster.send(token, 'PATCH /servers/shop', { args: ['other-code'] }),
        await cluster.send(token, 'POST /servers', server('reader', '${credential:shop}')),
        await cluster.send(token, 'PUT /credentials/shop', { value: 'another-token' }),
        await cluster.send(token, 'DELETE /credentials/shop'),
      ].map(({ body }) => body.error?.code ?? 'done')

    await store(after)
    expect(await attemptsOf(namesake)).toEqual(['denied', 'denied', 'denied', 'denied'])

    await store(before)
    expect((await cluster.admin('GET /servers/shop/versions')).versions).toMatchObject([{ by: 'jwt:42' }])
    const { credentials } = await cluster.admin('GET /credentials')
    expect(credentials.find(({ name }) => name === 'shop').owner).toBe('jwt:42')
    expect(await attemptsOf(ada)).toEqual(['done', 'done', 'done', 'done'])
  }),
)

it('lets nobody approve her own call under her new id', () =>
  play({ auth: { jwt: null } }, async (cluster) => {
    const [ada, bob] = ['ada', 'bob'].map((name) => tokenFor(name, ['ops'], { oid: `object-${name}` }))
    const hold = async (text) => {
      const { body } = await cluster.send(ada, 'POST /tools/desk__pay/call', { arguments: { text }, timeoutMs: 500 })
      return `/approvals/${body.error.details.approval}`
    }
    await cluster.admin('PUT /settings/auth.jwt', jwt)
    const earlier = await hold('earlier')
    await cluster.admin('PUT /settings/auth.jwt', byOid)

    expect(await cluster.must(ada, `GET ${earlier}`)).toMatchObject({ mayApprove: false, mayReject: true })
    expect((await cluster.send(ada, `POST ${earlier}/approve`, {})).text).toContain('auth.jwt.subjectClaim')
    await cluster.admin(`POST ${earlier}/approve`, {})
    await cluster.must(bob, `POST ${await hold('later')}/approve`, {})
  }))
