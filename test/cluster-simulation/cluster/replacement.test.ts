import { expect, it } from 'vitest'
import { adminKey, clusterSecret, simulate } from '../world/cluster.ts'

async function giveToken(cluster, machine, fields = {}) {
  const tokenFile = `${machine.dataDir}.token`
  const { token } = await cluster.admin('POST /tokens', fields)
  const put = () => (machine.disk.system.put(tokenFile, token), machine.disk.system.syncAll())
  put()
  machine.config.cluster.tokenFile = tokenFile
  return put
}

const isVoter = async (cluster, { id }) => (await cluster.admin('GET /raft')).voters.includes(id)

async function loseDiskAndReplace(cluster, machine) {
  machine.cutPower()
  machine.wipe()
  await cluster.waitFor(
    'the replacement',
    async () => (await cluster.send(adminKey, `POST /nodes/${machine.id}/replace`, {})).status === 200,
  )
}

async function expectBack(cluster, machine) {
  await cluster.start()
  await cluster.waitFor('its vote', () => isVoter(cluster, machine))
  await machine.terminate()
  await cluster.start()
  expect(await cluster.admin('GET /kv/kept?consistency=stale', undefined, { machine })).toMatchObject({ value: 1 })
}

it('a founder that has lost its disk is told one command, and returns after it with its own file or with a token', () =>
  simulate({}, async (cluster) => {
    await cluster.admin('PUT /kv/kept', 1)
    const machine = cluster.machine('n3')
    cluster.onEnding = () => undefined
    machine.cutPower()
    machine.wipe()
    await machine.start()
    expect((await cluster.waitFor('its refusal', () => machine.ending)).message).toContain('"quorate node replace n3"')
    await cluster.waitFor('its exit', () => !machine.isRunning)
    await loseDiskAndReplace(cluster, machine)
    await expectBack(cluster, machine)
    await loseDiskAndReplace(cluster, machine)
    await giveToken(cluster, machine)
    await expectBack(cluster, machine)
    expect(await isVoter(cluster, machine)).toBe(true)
  }))

it('an added node returns in the same way, although its token has expired', () =>
  simulate({ nodes: 2 }, async (cluster) => {
    await cluster.admin('PUT /kv/kept', 1)
    const machine = cluster.addMachine({ secret: clusterSecret })
    const copyTokenAgain = await giveToken(cluster, machine, { expiresInMs: 10_000 })
    await expectBack(cluster, machine)
    await cluster.time.sleep(10_000)
    await loseDiskAndReplace(cluster, machine)
    copyTokenAgain()
    await expectBack(cluster, machine)
    expect(await isVoter(cluster, machine)).toBe(true)
  }))

it('a node whose file has an outdated secret joins with a token, and keeps the current one', () =>
  simulate({ nodes: 2 }, async (cluster) => {
    await cluster.admin('PUT /kv/kept', 1)
    const machine = cluster.addMachine({ secret: 'the secret from before a rotation of the secret' })
    await giveToken(cluster, machine)
    await expectBack(cluster, machine)
    expect(await isVoter(cluster, machine)).toBe(true)
  }))
