/** What the cluster knows of who may have a secret. `secret rotate --new-ca` decides by it. */
import { expect, it } from 'vitest'
import { idOf } from '../../../src/features/cluster/secret-rotation/held-secrets.ts'
import { clusterSecret, simulate } from '../world/cluster.ts'

const secrets = ['first', 'second'].map((name) => name.padEnd(40, '-'))

async function rotate(cluster, secret: string): Promise<void> {
  await cluster.admin('POST /secret/rotate', { secret })
  await cluster.waitFor('the rotation', async () => (await cluster.admin('GET /secret')).nextSecretId === null, 180_000)
  await cluster.time.sleep(3000)
}

it('a node that joins later knows every earlier secret', () =>
  simulate({ nodes: 3 }, async (cluster) => {
    for (const secret of secrets) await rotate(cluster, secret)
    const machine = cluster.addMachine({})
    await cluster.join(machine)
    await cluster.waitFor('n4 to be ready', () => cluster.isReady(machine))
    const { earlierSecretIds } = await cluster.admin('GET /secret', undefined, { machine })
    expect(earlierSecretIds.toSorted()).toEqual([clusterSecret, secrets[0]].map(idOf).toSorted())
  }))

it('a replaced machine has the secret, unless it has missed the rotation', () =>
  simulate({ nodes: 5 }, async (cluster) => {
    cluster.machine('n5').cutPower()
    await rotate(cluster, secrets[0])
    await cluster.admin('POST /nodes/n5/replace', {})
    expect((await cluster.admin('GET /secret')).formerHolders).toBeUndefined()
    cluster.machine('n4').cutPower()
    await cluster.time.sleep(15_000)
    await cluster.admin('POST /nodes/n4/replace', {})
    await cluster.admin('POST /raft/learners', { id: 'n4' })
    expect((await cluster.admin('GET /secret')).formerHolders).toEqual(['n4'])
  }))

it('a machine that is replaced during a rotation may have the secret', () =>
  simulate({ nodes: 5 }, async (cluster) => {
    cluster.machine('n5').cutPower()
    await cluster.time.sleep(15_000)
    await cluster.admin('POST /secret/rotate', { secret: secrets[0] })
    await cluster.time.sleep(5000)
    cluster.machine('n4').cutPower()
    await cluster.time.sleep(15_000)
    await cluster.admin('POST /nodes/n4/replace', {})
    await cluster.admin('POST /secret/rotate', { secret: secrets[0], force: true })
    await cluster.time.sleep(5000)
    for (const id of ['n1', 'n2', 'n3'])
      expect(await cluster.admin('GET /secret', undefined, { machine: cluster.machine(id) })).toMatchObject({
        secretId: idOf(secrets[0]),
        formerHolders: ['n4'],
      })
  }))

it('a machine that was replaced before a rotation lacks the secret', () =>
  simulate({ nodes: 3 }, async (cluster) => {
    const [machine, n3] = ['n1', 'n3'].map((id) => cluster.machine(id))
    n3.cutPower()
    await cluster.time.sleep(15_000)
    await cluster.admin('DELETE /nodes/n3')
    await cluster.admin('POST /raft/learners', { id: 'n3' })
    await cluster.start()
    await cluster.admin('POST /secret/rotate', { secret: secrets[0] }, { machine })
    await cluster.time.sleep(10_000)
    const { secretId, formerHolders } = await cluster.admin('GET /secret', undefined, { machine })
    expect([secretId, formerHolders]).toEqual([idOf(secrets[0]), undefined])
  }))
