/** An issuer is tried before it is stored, and the status says where its keys cannot be fetched. */
import { expect, it } from 'vitest'
import { apply } from '../apply/applying.ts'
import { workingIssuer } from '../world/issuer.ts'
import { analyst, apiKeys, jwt, login, play } from './team.ts'

const registry = { allowHosts: ['id.example.org'] }
const naming = (field) => (url) => ({
  status: 200,
  body: { ...workingIssuer(url).body, [field]: 'https://cdn.example.com/' },
})

it.each(['jwks_uri', 'token_endpoint'])('refuses an issuer whose %s is on another host, on every path', (field) =>
  play(
    async (cluster, { refusal }) => {
      cluster.machines[0].issuerAnswer = naming(field)
      const sections = { 'auth.jwt': jwt, 'auth.login': login }
      const refused = /cdn.example.com.*registry.allowHosts/
      expect(await refusal('POST /settings/adopt', {})).toMatch(refused)
      expect(await refusal('PATCH /settings', { sections })).toMatch(refused)
      await expect(apply(cluster, { auth: { jwt, login } }, { onlyCompares: true })).rejects.toThrow(refused)
      expect((await cluster.admin('GET /settings')).stored).toEqual({})
    },
    { nodes: 1, config: { registry, auth: { apiKeys, jwt, login } } },
  ),
)

it('stores an issuer that is down with a warning, and names each node that lacks its keys for as long as it does', () =>
  play(async (cluster, { warned, warnings, quiet, reload }) => {
    await cluster.admin('PUT /settings/auth.roles', { analyst })
    const [n1, , n3] = cluster.machines
    for (const machine of cluster.machines) machine.issuerAnswer = () => ({ status: 503, body: null })
    expect((await cluster.admin('PUT /settings/auth.jwt', jwt)).warnings.join()).toMatch(/cannot fetch.*status 503/)
    await warned(/n1, n2, n3 cannot fetch the keys of auth.jwt.issuer/)
    for (const machine of cluster.machines) machine.issuerAnswer = naming('jwks_uri')
    await quiet()

    await reload(n3, (config) => (config.registry = { ...config.registry, ...registry }))
    expect(await warnings(n1)).toMatch(/^n3 cannot fetch the keys.*cdn.example.com/m)
    const verdict = async () => (await cluster.admin('GET /status', undefined, { machine: n1 })).verdict
    await cluster.waitFor('the verdict', async () =>
      (await verdict()).summary.startsWith('Degraded: n3 cannot fetch the keys'),
    )
    await cluster.admin('DELETE /settings/auth.jwt')
    await cluster.time.sleep(2000)
    expect(await warnings(n1)).not.toContain('cannot fetch')
    await cluster.waitFor('a healthy verdict', async () => (await verdict()).state === 'healthy')
  }))
