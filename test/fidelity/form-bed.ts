/** Real nodes to which the CLI adds a server in each of the forms. One cluster has authentication, and one has none. */
import { afterAll, beforeAll } from 'vitest'
import { startLocalCluster, type LocalCluster } from '../../scripts/lib/local-cluster.ts'
import { runAgainst } from '../cli/fake-node.ts'
import { apiKeysOf, keyOf } from '../e2e/security/principals.ts'
import type { Form } from './forms.ts'

export const users = ['ann', 'bob', 'cy', 'di', 'ed', 'flo']

export type AddedServer = {
  readonly name: string
  /** The endpoint of all servers on a node. */
  readonly url: string
  readonly keyOf: (user: string) => string | undefined
  /** What `server add` has printed on stderr. */
  readonly said: string
  readonly update: (...flags: string[]) => Promise<unknown>
  readonly remove: () => Promise<unknown>
}

/** `target` is the server's URL, or its command with the arguments. */
export type AddServer = (form: Form, target: readonly string[]) => Promise<AddedServer>

export function useFormBed(): AddServer {
  let secured: LocalCluster
  let open: Promise<LocalCluster> | undefined
  let count = 0
  const registry = { allowCommands: true }

  async function quorate(url: string, key: string | undefined, args: string[]): Promise<string> {
    const { code, stderr } = await runAgainst(url, args, { env: { QUORATE_API_KEY: key } })
    if (code !== 0) throw new Error(stderr)
    return stderr
  }

  beforeAll(async () => {
    const apiKeys = apiKeysOf({ admin: 'admin', ...Object.fromEntries(users.map((user) => [user, 'client'])) })
    secured = await startLocalCluster({ nodes: 2, config: { registry, auth: { apiKeys } } })
    for (const user of users) {
      const headers = { authorization: `Bearer ${keyOf(user)}`, 'content-type': 'application/json' }
      const body = JSON.stringify({ value: `token-of-${user}` })
      const url = `${secured.node('n1').url}/v1/credentials/token?personal=true`
      const response = await fetch(url, { method: 'PUT', headers, body })
      if (!response.ok) throw new Error(await response.text())
    }
  })
  afterAll(() => Promise.all([secured?.stop(), open?.then((cluster) => cluster.stop())]))

  return async ({ flags, isUrl, isAnonymous }, target) => {
    const name = `server${(count += 1)}`
    const cluster = isAnonymous ? await (open ??= startLocalCluster({ nodes: 1, config: { registry } })) : secured
    const { url } = cluster.node('n1')
    const keyFor = (user: string) => (isAnonymous ? undefined : keyOf(user))
    const elsewhere = isAnonymous ? [] : ['--set', 'placement.where.node=n2']
    const rest = isUrl ? [...target, ...flags, ...elsewhere] : [...flags, ...elsewhere, '--', ...target]
    const said = await quorate(url, keyFor('admin'), ['server', 'add', name, ...rest])
    const remove = () => quorate(url, keyFor('admin'), ['server', 'remove', name])
    const update = (...more: string[]) => quorate(url, keyFor('admin'), ['server', 'update', name, ...more])
    return { name, url: `${url}/mcp`, keyOf: keyFor, said, update, remove }
  }
}
