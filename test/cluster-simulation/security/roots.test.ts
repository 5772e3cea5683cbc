/** Who may set a server's `roots`, and which servers `status` names because they have no sandbox. */
import { expect, it, vi } from 'vitest'
import { simulate } from '../world/cluster.ts'

const scripts = { notes: () => ({ tools: { read: () => 'read' } }) }
const keyFor = async (cluster, role) => (await cluster.admin('POST /keys', { name: role, roles: [role] })).key

async function add(cluster, name, entry = {}) {
  await cluster.admin('POST /servers', { name, command: 'notes', ...entry })
  return cluster.serverWhen(name, ({ isServing }) => isServing)
}

it('stores no default for the key', () =>
  simulate({ nodes: 1, scripts }, async (cluster) => {
    expect((await add(cluster, 's')).definition).not.toHaveProperty('roots')
    expect(cluster.machines[0].parts.servers.policyOf('s')).not.toHaveProperty('roots')
  }))

it('leaves the roots of a server with secrets to an admin, and refuses a relative path', () =>
  simulate({ nodes: 1, scripts }, async (cluster) => {
    await cluster.admin('PUT /credentials/licence', { value: 'private-licence' })
    await add(cluster, 's', { env: { LICENCE: '${credential:licence}' }, sandbox: true })
    const operator = await keyFor(cluster, 'operator')
    for (const roots of ['client', ['/']])
      expect((await cluster.send(operator, 'PATCH /servers/s', { roots })).status).toBe(403)
    await expect(cluster.admin('PATCH /servers/s', { roots: ['files'] })).rejects.toThrow('absolute paths')
    await cluster.admin('PATCH /servers/s', { roots: ['/srv/files'] })
    const { definition } = await cluster.serverWhen('s', ({ updating, isServing }) => !updating && isServing)
    expect(definition.roots).toEqual(['/srv/files'])
  }))

it('names a command without a sandbox only while somebody other than an admin can call it', () =>
  simulate({ nodes: 1, scripts }, async (cluster) => {
    const named = async () =>
      /without a sandbox.*: (.*);/.exec((await cluster.admin('GET /status')).warnings.join('\n'))?.[1]
    await add(cluster, 'a')
    await add(cluster, 'b', { groups: ['team'] })
    await add(cluster, 'c')
    await add(cluster, 'confined', { sandbox: true })
    await cluster.admin('PUT /settings/auth.roles', { narrow: { tools: ['a__read'] }, member: { groups: ['team'] } })
    await keyFor(cluster, 'viewer')
    expect(await named()).toBeUndefined()
    await keyFor(cluster, 'narrow')
    expect(await named()).toBe('a')
    await keyFor(cluster, 'member')
    expect(await named()).toBe('a, b')
    await keyFor(cluster, 'client')
    await cluster.admin('PATCH /servers/a', { disabled: true })
    expect(await named()).toBe('b, c')
  }))

it('says why the node cannot run a sandbox before it advises one', () =>
  simulate({ nodes: 1, scripts }, async (cluster) => {
    await add(cluster, 'a')
    await keyFor(cluster, 'client')
    vi.spyOn(cluster.machines[0].parts.servers.registry, 'sandboxProblemOf').mockReturnValue('bwrap is not in PATH')
    expect((await cluster.admin('GET /status')).warnings).toContainEqual(
      expect.stringMatching(/: a; this node cannot run a sandbox \(bwrap is not in PATH\).* roles$/),
    )
  }))
