/** Replaces machines in a simulated cluster, and keeps the old ones with their disks, so that a test can start them again. */
import { expect } from 'vitest'
import { adminKey, clusterSecret, leaderOf, runningMachines } from '../world/cluster.ts'

/** The simulated relays know a node by its machine's name, and here several machines have one node id. */
export const withoutRelays = { cluster: { relay: false } }

export const nodeIdOf = (machine): string => machine.config.node.id

/** The ways in which an operator frees a node id for another machine. Each returns the request that does it. */
export const retirements = {
  replace: (id) => [`POST /nodes/${id}/replace`, {}],
  link: (id) => ['POST /tokens', { replace: id }],
  remove: (id) => [`DELETE /nodes/${id}`],
}

/** Switches the machine off, and frees its id. Returns the new machine, which has not started, with its join token. */
export async function retire(cluster, machine, way: keyof typeof retirements) {
  const id = nodeIdOf(machine)
  machine.cutPower()
  cluster.machines.splice(cluster.machines.indexOf(machine), 1)
  let answer
  await cluster.waitFor(
    () => `the retirement of ${id}: ${answer.text}`,
    async () =>
      (answer = await cluster.send(adminKey, ...retirements[way](id))).status === 200 || answer.status === 201,
    120_000,
  )
  const { token } = way === 'link' ? answer.body : await cluster.admin('POST /tokens', {})
  return machineWith(cluster, id, token)
}

export function machineWith(cluster, id: string, token: string) {
  const join = cluster.machines.map((each) => `${each.id}:6271`)
  const machine = cluster.addMachine({ join })
  machine.config.node.id = id
  machine.config.cluster.tokenFile = `${machine.dataDir}.token`
  machine.disk.system.put(machine.config.cluster.tokenFile, token)
  machine.disk.system.syncAll()
  return machine
}

/** Waits until every machine of the cluster votes, knows that, and has every blob. */
export async function allVote(cluster): Promise<void> {
  const raftOf = (machine) => machine.parts?.consensus.status().raft
  const isSettled = (raft) =>
    raft?.isConfigurationCommitted &&
    raft.configuration.votersOutgoing.length === 0 &&
    raft.configuration.voters.length === cluster.machines.length
  await cluster.waitFor(
    () => `all to vote: ${JSON.stringify(leaderOf(cluster) && raftOf(leaderOf(cluster)))}`,
    async () =>
      runningMachines(cluster).length === cluster.machines.length &&
      cluster.machines.map(raftOf).every(isSettled) &&
      (await cluster.send(adminKey, 'GET /status')).body.blobs?.missingCopies === 0,
    180_000,
  )
}

/** Starts a retired machine, which must stop by itself, say why, and leave its log as it is. */
export async function expectToldToStop(cluster, machine): Promise<void> {
  const entries = [...machine.log.entries]
  await machine.start()
  const ending = await cluster.waitFor(`${machine.id} to stop`, () => !machine.isRunning && machine.ending)
  expect(ending).toMatchObject({ code: 'removed', message: expect.stringContaining('was replaced') })
  expect(machine.log.entries).toEqual(entries)
}

/** A copy of the data directory of a machine, as it is now. The returned function writes it to a stopped machine. */
export function imageOf(machine): (target) => void {
  const { log, snapshots, disk, dataDir } = machine
  const [logImage, snapshotImage] = [structuredClone({ ...log, held: false }), structuredClone({ ...snapshots })]
  const files = [...disk.system.walk(dataDir)].map(([name, { kind, content }]) => ({
    name,
    bytes: kind === 'file' ? Buffer.from(content) : null,
  }))
  return (target) => {
    target.wipe()
    Object.assign(target.log, structuredClone(logImage))
    Object.assign(target.snapshots, structuredClone(snapshotImage))
    for (const { name, bytes } of files)
      if (bytes === null) target.disk.system.mkdir(`${target.dataDir}/${name}`)
      else target.disk.system.put(`${target.dataDir}/${name}`, bytes, 0o600)
    target.disk.system.syncAll()
  }
}

/** A machine with an empty disk, the cluster secret and this node id. It is not among the cluster's machines. */
export function strangerAs(cluster, id: string) {
  const machine = cluster.addMachine({ secret: clusterSecret })
  cluster.machines.pop()
  machine.config.node.id = id
  return machine
}

export const refusedFileOf = (machine): string => `${machine.dataDir}/refused`

export const staysStopped = (machine): boolean => Boolean(machine.disk.system.find(refusedFileOf(machine)))

/** Starts the machine, and starts it again five seconds after each failure, as systemd does. Returns how to end that. */
export function supervise(cluster, machine): () => Promise<void> {
  let isOn = true
  const loop = async () => {
    for (const wanted = () => isOn; wanted(); await cluster.time.sleep(5000)) void machine.start()
  }
  const done = loop()
  return () => ((isOn = false), done)
}

/** From now on, only a machine that belongs to the cluster breaks a promise by stopping. */
export function letRetiredStop(cluster): void {
  const onEnding = cluster.onEnding.bind(cluster)
  cluster.onEnding = (machine, why) => cluster.machines.includes(machine) && onEnding(machine, why)
}
