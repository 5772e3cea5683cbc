import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'
import { authorize, isAccepted, publicUrl, signIn } from './oauth-client.ts'

const configOf = (authorizationServer) => ({
  http: { publicUrl },
  auth: { apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }], authorizationServer },
})
const metadataOf = async (cluster, name = 'oauth-authorization-server') =>
  JSON.parse((await cluster.fetch(`/.well-known/${name}`)).text)

it('lets two windows share a login, and ends it when a token returns long after', () =>
  simulate({ nodes: 1, config: configOf({ refreshGraceMs: 120_000 }) }, async (cluster) => {
    const { tokens, refresh } = await signIn(cluster, adminKey, { scope: 'read' })
    expect(tokens.scope).toBe('mcp offline_access')
    const first = await refresh(tokens)
    await cluster.time.sleep(62_000)
    const second = await refresh(tokens)
    expect(await isAccepted(cluster, first)).toBe(true)
    const both = [await refresh(first), await refresh(second)]
    for (const each of both) expect(await isAccepted(cluster, each)).toBe(true)
    await cluster.time.sleep(60_000)
    expect((await refresh(tokens)).error).toBe('invalid_grant')
    expect(await isAccepted(cluster, both[0])).toBe(false)
  }))

it('offers no client documents if told so', () =>
  simulate({ nodes: 1, config: configOf({ clientDocuments: false }) }, async (cluster) => {
    expect((await metadataOf(cluster)).client_id_metadata_document_supported).toBeFalsy()
    expect(await metadataOf(cluster, 'openid-configuration')).toMatchObject(await metadataOf(cluster))
    expect((await authorize(cluster, 'https://127.0.0.1:1/client.json')).text).toContain(
      'accepts no URL as a client ID',
    )
  }))

it("names the cause if a client's document cannot be used", () =>
  simulate({ nodes: 1, config: configOf(true) }, async (cluster) => {
    // A URL without a path is refused before any request.
    const { text } = await authorize(cluster, 'https://127.0.0.1:1/')
    expect(text).toContain('clientDocuments to false')
    expect(text).not.toContain('Remove this server')
  }))
