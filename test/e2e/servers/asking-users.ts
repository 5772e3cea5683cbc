/** Two users call a stateless server that confirms deletions, through three real nodes, also after its node was killed. */
import { expect, onTestFinished } from 'vitest'
import { startLocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { runAgainst } from '../../cli/fake-node.ts'
import { eras, SdkUser, type Era } from '../../fidelity/sdk-user.ts'
import { waitFor } from '../../wait.ts'
import { apiKeysOf, keyOf } from '../security/principals.ts'

/** Starts three nodes for these users, and adds the command as the server `files` with `--stateless`. */
async function withStatelessServer(users: readonly string[], command: readonly string[]) {
  const apiKeys = apiKeysOf({ admin: 'admin', ...Object.fromEntries(users.map((user) => [user, 'client'])) })
  const cluster = await startLocalCluster({
    nodes: 3,
    config: { registry: { allowCommands: true }, auth: { apiKeys } },
  })
  onTestFinished(async () => {
    await cluster.stop()
  })
  const running = (): LocalNode[] => cluster.nodes.filter(({ isRunning }) => isRunning)
  const quorate = (...args: string[]) =>
    runAgainst(running()[0].url, args, { env: { QUORATE_API_KEY: keyOf('admin') } })
  expect(await quorate('server', 'add', 'files', '--stateless', '--', ...command)).toMatchObject({ code: 0 })
  return {
    cluster,
    running,
    show: async () => JSON.parse((await quorate('server', 'show', 'files', '--json')).stdout || '{}'),
    connect: async (
      name: string,
      node: LocalNode,
      { era = 'legacy', capabilities = { elicitation: {} } }: { era?: Era; capabilities?: object } = {},
    ) => {
      const user = await new SdkUser(name, era, capabilities).connect(node.mcpUrl, keyOf(name), 'files')
      onTestFinished(() => user.client.close())
      return user
    },
  }
}

/** The command has the tools `client`, which asks nothing, and `remove`, which asks "Delete FILE?" if it can. */
export async function expectTwoUsersAsked(command: readonly string[]): Promise<void> {
  const { cluster, running, show, connect } = await withStatelessServer(['ann', 'bob'], command)
  async function expectBothAsked(): Promise<void> {
    const nodes = running()
    for (const [at, node] of nodes.entries())
      for (const era of eras) {
        const users = [await connect('ann', node, { era }), await connect('bob', nodes.at(at - 1), { era })]
        expect(await Array.fromAsync(users, (user) => user.call('remove'))).toEqual(['kept', 'kept'])
        expect(users.map(({ heard }) => heard)).toEqual([['Delete ann.txt?'], ['Delete bob.txt?']])
      }
    const plain = await connect('ann', nodes[0], { capabilities: {} })
    expect(await plain.call('remove')).toMatch(/^failed: .*\nNote: .*"questions: false"/s)
  }

  const [ann, bob] = [await connect('ann', cluster.node('n1')), await connect('bob', cluster.node('n2'))]
  for (const user of [ann, bob]) expect(await user.call('client')).toBe('quorate')
  await expectBothAsked()
  expect((await show()).processes.running).toBe(1)

  const [{ node: host }] = (await show()).replicas
  await cluster.node(host).kill('SIGKILL')
  const isMoved = async () => (await show()).replicas?.some(({ node, status }) => node !== host && status === 'ready')
  await waitFor('the server on another node', isMoved, 120_000, 200)
  await expectBothAsked()
}
