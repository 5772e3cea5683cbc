/**
 * Machines are replaced, or removed and joined again under the same id, and the old ones start again at random: before
 * their successors, beside them, and first after a power cut. Clients write values and files through all of them.
 * `TEST_SEED=N` replays a seed.
 */
import { expect, it } from 'vitest'
import { seedsOf } from '../../seeds.ts'
import { adminKey, runningMachines, simulate } from '../world/cluster.ts'
import { allVote, letRetiredStop, retire, retirements, withoutRelays } from './retired-machines.ts'

/** Writes a value and a file twice a second, through any machine that runs, and remembers what was acknowledged. */
async function startWriter(cluster, retired) {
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
    const machine = cluster.next(runningMachines({ machines: [...cluster.machines, ...retired] } as never))
    const [value, file] = await Promise.all([
      cluster.send(adminKey, `PUT /kv/${name}`, 1, { machine, timeoutMs: 2000 }),
      cluster.send(adminKey, 'POST /tools/s__put/call', { arguments: { name } }, { machine, timeoutMs: 2000 }),
    ])
    if (value.status === 200) writer.values.push(name)
    if (file.body.result?.content[0].text === name) writer.files.push(name)
  }
  const loop = async () => {
    for (let count = 0; writer.isOn; await cluster.time.sleep(500)) await write(`item-${(count += 1)}`)
  }
  writer.done = loop()
  return writer
}

const isEqualTo = (value) => (other) => other === value

function play(seed) {
  return simulate({ seed, nodes: seed % 3 === 0 ? 5 : 3, config: withoutRelays }, async (cluster) => {
    const { random, time } = cluster
    const retired = []
    const shuffled = (machines) =>
      machines
        .map((machine) => ({ machine, rank: random.below(1000) }))
        .sort((a, b) => a.rank - b.rank)
        .map(({ machine }) => machine)
    const minority = () => shuffled(cluster.machines).slice(0, (cluster.machines.length - 1) / 2)
    const pause = () => time.sleep(random.pick([0, 300, 3000, 8000]))
    const start = (machines) => Promise.all(machines.map((machine) => machine.start()))
    const cutPower = (machines) => machines.forEach((machine) => machine.cutPower())

    async function replaceOne() {
      const old = random.pick(cluster.machines)
      // Of five, one more may be away, and then still takes the old machine for a member.
      const away =
        cluster.machines.length === 5
          ? minority()
              .slice(1)
              .filter((each) => each !== old)
          : []
      cutPower(away)
      const successor = await retire(cluster, old, random.pick(Object.keys(retirements)))
      retired.push(old)
      if (random.below(3) === 0) await start([old]).then(pause)
      await successor.start()
      await cluster.waitFor('the successor', () => cluster.isReady(successor), 120_000)
      if (random.below(2) === 0) await powerCut(away)
      else await start(away)
    }

    /** Those who have missed the last writes come back first, together with the retired machines. */
    async function powerCut(behind) {
      cutPower(behind)
      await time.sleep(random.between(1000, 6000))
      cutPower([...cluster.machines, ...retired])
      await start([...behind, ...retired.filter(() => random.below(5) > 0)])
      await time.sleep(random.pick([300, 8000, 8000]))
      for (const machine of shuffled([...cluster.machines, ...retired])) await machine.start().then(pause)
    }

    letRetiredStop(cluster)
    const writer = await startWriter(cluster, retired)
    for (let rounds = random.between(1, 3); rounds > 0; rounds -= 1) {
      await replaceOne()
      await allVote(cluster)
      if (random.below(4) > 0) await powerCut(minority())
      await allVote(cluster)
    }
    writer.isOn = false
    await writer.done

    const lost = []
    for (const name of writer.values) {
      const read = async () => [200, 404].find(isEqualTo((await cluster.send(adminKey, `GET /kv/${name}`)).status))
      if ((await cluster.waitFor(`a read of ${name}`, read)) === 404) lost.push(name)
    }
    expect(lost).toEqual([])
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    const { result } = await cluster.admin('POST /tools/s__missing/call', { arguments: { names: writer.files } })
    expect(result.content[0].text).toBe('missing: ')
    expect(Math.min(writer.values.length, writer.files.length)).toBeGreaterThan(0)
    await start(retired)
    for (const machine of retired) expect(await cluster.isReady(machine)).toBe(false)
    for (const machine of cluster.machines) {
      const verdictOf = async () => (await cluster.admin('GET /status', undefined, { machine })).verdict
      await cluster.waitFor(`${machine.id} to say Healthy`, async () => (await verdictOf()).state === 'healthy')
    }
    cutPower(retired)
  })
}

it.each(seedsOf(4))('no retired machine costs a write or a member its place, seed %i', play)
