/** Who may set a server's `roots`. */
import { expect, it } from 'vitest'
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
