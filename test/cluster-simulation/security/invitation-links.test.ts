import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

it.each([
  [{}, true],
  [{ http: { publicUrl: 'https://mcp' } }, false],
  [{ advertise: { http: 'n1.example.org:6270' }, http: { allowedHosts: ['n1'] } }, false],
  [{ advertise: { http: '[2001:db8::1]:6270' }, http: { allowedHosts: ['n1'] } }, false],
])('with %j, warns of a link that only the nodes may resolve: %s', async (config, expected) => {
  await simulate({ nodes: 1, config }, async (cluster) => {
    const { warnings } = await cluster.admin('POST /invitations', { name: 'ada', roles: ['client'] })
    expect(warnings.some((each: string) => each.startsWith('the link names the host'))).toBe(expected)
  })
})
