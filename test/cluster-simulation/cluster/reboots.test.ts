/**
 * Clusters of one to seven machines, which reboot, sleep and die for good while clients write values and files. Outages
 * overlap, so the quorum is sometimes lost. Nobody runs a command, except to add the machine that replaces a dead one.
 * Meanwhile, the health verdict must stay true.
 * `TEST_SEED=N` replays a seed.
 */
import { expect, it } from 'vitest'
import { seedsOf } from '../../seeds.ts'
import { falseVerdicts, MachineRecord } from '../checks/health.ts'
import { adminKey, leaderOf, onEveryRun, runningMachines, simulate } from '../world/cluster.ts'

const deadVoterMs = 10_000
const removeAfterMs = 240_000

/** A client that writes a value and a file every second, and remembers what was acknowledged. */
async function startWriter(cluster) {
  const writer = { values: new Array<string>(), files: new Array<string>(), isOn: true, done: Promise.resolve() }
  cluster.scripts.files = ({ files }) => ({
    tools: {
      put: ({ name }) => (files.write(name, name), name),
      missing: ({ names }) => `missing: ${names.filter((name) => files.read(name) !== name).join()}`,
    },
  })
  await cluster.admin('POST /servers', { name: 's', command: 'files', volume: true })
  await cluster.serverWhen('s', ({ isServing }) => isServing)
  const write = async (name) => {
    const [value, file] = await Promise.all([
      cluster.send(adminKey, `PUT /kv/${name}`, 1, { timeoutMs: 3000 }),
      cluster.send(adminKey, 'POST /tools/s__put/call', { arguments: { name } }, { timeoutMs: 3000 }),
    ])
    if (value.status === 200) writer.values.push(name)
    if (file.body.result?.content[0].text === name) writer.files.push(name)
  }
  const loop = async () => {
    for (let count = 0; writer.isOn; await cluster.time.sleep(1000)) await write(`item-${(count += 1)}`)
  }
  writer.done = loop()
  return writer
}

/** Asks a node for its verdict every two seconds, and compares it with what has happened to the machines. */
function watchVerdicts(cluster, joinedAt) {
  const machines = new MachineRecord(cluster)
  const truth = { cluster, machines, wasUnsettled: (id, since) => (joinedAt.get(id) ?? -Infinity) > since }
  const watch = { isOn: true, done: Promise.resolve() }
  const loop = async () => {
    for (; watch.isOn; await cluster.time.sleep(2000)) {
      const { status, body } = await cluster.send(adminKey, 'GET /status', undefined, { timeoutMs: 1000 })
      for (const detail of status === 200 ? falseVerdicts(truth, body) : []) cluster.violate('verdict', detail)
    }
    machines.stop()
  }
  watch.done = loop()
  return watch
}

function play(seed) {
  const size = 1 + (seed % 7)
  const config = { autopilot: { deadVoterMs, removeAfterMs } }
  return simulate({ seed, nodes: Math.min(size, seed % 2 === 0 ? 3 : 5), config }, async (cluster) => {
    const { random, time } = cluster
    let hasReplaced = false
    const away = new Set()
    const joinedAt = new Map()
    const configuration = () => leaderOf(cluster)?.parts.consensus.status().raft.configuration
    const add = async (voter) => {
      const machine = cluster.addMachine({})
      machine.config.node.voter = voter
      joinedAt.set(machine.id, Infinity)
      // The creation of the token has an unknown outcome if the leader changes.
      await cluster.waitFor('a join', () => cluster.join(machine).catch(() => null), 120_000)
      await cluster.waitFor(`${machine.id} to be ready`, () => cluster.isReady(machine))
      joinedAt.set(machine.id, time.elapsed)
    }
    while (cluster.machines.length < size) await add(random.below(3) > 0)

    async function outage(machine, kind, ms) {
      if (away.has(machine) || !cluster.machines.includes(machine)) return
      away.add(machine)
      cluster.record({ node: machine.id, level: 'info', event: 'outage', fields: { kind, ms } })
      const wake = await machine[kind]()
      await time.sleep(ms)
      if (kind === 'freeze') wake()
      else await machine.start()
      away.delete(machine)
    }

    const seen = new Set()
    onEveryRun(cluster, ({ consensus }, machine) =>
      consensus.onStatus(() => {
        const { role, term, configuration: now } = consensus.status().raft ?? {}
        if (role !== 'leader') return
        if (now.voters.some((id) => cluster.machine(id).config.node.voter === false))
          cluster.violate('node.voter', `${now.voters.join()} vote`)
        const demotion = `${term} ${now.voters.join()}`
        if (now.learnersNext === undefined || seen.has(demotion)) return
        seen.add(demotion)
        if (random.below(2) === 0) time.after(0, () => void outage(machine, 'cutPower', random.between(1, 20_000)))
      }),
    )

    /** A dead machine takes its disk with it, so it dies only while the others can do without it. */
    async function replace(machine) {
      await cluster.waitFor('a leader, and every machine', () => away.size === 0 && configuration(), 120_000)
      if (configuration().voters.length < 3) return
      hasReplaced = true
      machine.cutPower()
      cluster.machines.splice(cluster.machines.indexOf(machine), 1)
      await add(true)
    }

    // A slow sync makes a joint configuration last long enough to be seen.
    for (const machine of cluster.machines) machine.syncMsMax = 40
    const writer = await startWriter(cluster)
    const watch = watchVerdicts(cluster, joinedAt)
    for (let events = random.between(4, 8); events > 0; events -= 1) {
      const machine = random.pick(cluster.machines)
      const kind = random.pick(['terminate', 'kill', 'cutPower', 'freeze', 'freeze', 'replace'])
      if (kind !== 'replace') void outage(machine, kind, random.pick([3000, 14_000, 25_000, 45_000]))
      else if (!hasReplaced) await replace(machine)
      await time.sleep(random.between(1000, 25_000))
    }
    while (away.size > 0) await time.sleep(1000)
    writer.isOn = false
    await writer.done

    const ids = cluster.machines.map(({ id }) => id)
    const able = cluster.machines.filter((machine) => machine.config.node.voter !== false).length
    const wanted = Math.min(5, able - (able % 2 === 0 ? 1 : 0))
    const hasHealed = () => {
      const { voters = [], learners = [], votersOutgoing } = configuration() ?? {}
      return (
        voters.length >= wanted &&
        votersOutgoing.length === 0 &&
        String([...voters, ...learners].sort((a, b) => a.localeCompare(b))) === String(ids)
      )
    }
    await cluster.waitFor(
      () => `${ids.join()} to heal: ${JSON.stringify(configuration())}`,
      hasHealed,
      removeAfterMs + 60_000,
    )
    expect(runningMachines(cluster)).toEqual(cluster.machines)
    for (const machine of cluster.machines) {
      await cluster.waitFor(`${machine.id} to be ready`, () => cluster.isReady(machine))
      await cluster.admin(`PUT /kv/through-${machine.id}`, 1, { machine })
    }
    for (const name of writer.values) expect(await cluster.admin(`GET /kv/${name}`)).toMatchObject({ value: 1 })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    const { result } = await cluster.admin('POST /tools/s__missing/call', { arguments: { names: writer.files } })
    expect(result.content[0].text).toBe('missing: ')
    for (const machine of cluster.machines) {
      const verdictOf = async () => (await cluster.admin('GET /status', undefined, { machine })).verdict
      await cluster.waitFor(`${machine.id} to say Healthy`, async () => (await verdictOf()).state === 'healthy')
    }
    watch.isOn = false
    await watch.done
    expect(Math.min(writer.values.length, writer.files.length)).toBeGreaterThan(0)
  })
}

it.each(seedsOf(7))('a cluster heals without a command, and loses nothing, seed %i', play)
