/**
 * While people are removed, readmitted and given other roles, and nodes die or are cut off: once a node knows of a
 * removal, nothing there uses the person's rights or accounts. `TEST_SEED=N` replays a seed.
 */
import { expect, it } from 'vitest'
import { adminKey, changeLeader, injectLosses, isolate, onEveryRun } from '../world/cluster.ts'
import { note, play, tokenFor } from './company.ts'
import { seedsOf } from '../../seeds.ts'

const seeds = seedsOf(2)
/** A request that a node has already written still has to reach the server. */
const transitMs = 20

it.each(seeds)('lets nothing act for a removed person, with seed %i', { timeout: 600_000 }, (seed) => {
  /** For each run of a node: when it learned of each removal, by `ID/NUMBER`. */
  const learned = new WeakMap<object, Map<string, number>>()
  /** How many of a user's removals the test has asked to undo. The nodes' own record of a bar is what is tested. */
  const readmitted = new Map<string, number>()
  const misuses = []
  const uses = { direct: 0, step: 0, account: 0 }
  /** `era` is the number of the person's removals when the test gave them the account or the workflow. */
  const onCall = ({ input: { text: id, era }, call, process: { machine, link } }) => {
    const knew = (count) => learned.get(machine.parts)?.get(`${id}/${count}`) + transitMs < machine.time.elapsed
    const accountEra = link.env?.TOKEN?.split('-').at(-1)
    const kind = accountEra === undefined ? (call.context.workflow ? 'step' : 'direct') : 'account'
    uses[kind] += 1
    // A user's token works again after a readmission.
    const isOld =
      kind === 'direct' && id.startsWith('jwt:')
        ? knew((readmitted.get(id) ?? 0) + 1)
        : knew(Number(accountEra ?? era) + 1)
    if (isOld) misuses.push(`${kind} of ${id} on ${machine.id} at ${machine.time.elapsed}`)
  }
  return play({ seed, nodes: 3, onCall }, async (cluster) => {
    const { random, time } = cluster
    onEveryRun(cluster, (parts) => {
      const [times, { state }] = [new Map(), parts.access.policies]
      const learn = () => {
        for (const [id, { count }] of state.tables.removals.entries())
          for (let each = count; each > 0 && !times.has(`${id}/${each}`); each -= 1)
            times.set(`${id}/${each}`, time.elapsed)
      }
      learned.set(parts, times)
      learn()
      state.watch(learn)
    })
    const insist = (key, route, body?) =>
      cluster.waitFor(route, async () => {
        const answer = await cluster.send(key, route, body)
        return answer.status >= 200 && answer.status < 300 && answer.body
      })
    const removalsOf = ({ id }) =>
      Math.max(...cluster.machines.map(({ parts }) => parts?.access.policies.state.tables.removals.get(id)?.count ?? 0))
    const people = ['jwt:ada', 'jwt:cy', 'key:bob'].map((id) => ({ id, name: id.slice(4), era: 0, key: '' }))
    const settleIn = async (person) => {
      const { id, name } = person
      const key = id.startsWith('key:')
        ? (await insist(adminKey, 'POST /keys', { name, roles: ['operator'], fresh: false })).key
        : tokenFor(name, ['ops'])
      const era = removalsOf(person)
      Object.assign(person, { key, era })
      await insist(key, 'PUT /credentials/token?personal=true', { value: `token-of-${name}-${era}` })
      const steps = { nap: { sleepMs: 2000 }, late: { ...note(id, { era }), dependsOn: ['nap'] } }
      await insist(key, `PUT /workflows/${name}-${era}`, { steps, schedule: { cron: '*/3 * * * * *' } })
    }
    for (const person of people) await settleIn(person)

    const end = new AbortController()
    const calling = people.map(async (person) => {
      for (; !end.signal.aborted; await time.sleep(random.between(100, 900))) {
        const route = `POST /tools/${random.pick(['desk', 'mail'])}__note/call`
        await cluster.send(person.key, route, { arguments: { text: person.id, era: person.era } }, { timeoutMs: 3000 })
      }
    })
    const losses = injectLosses(cluster)
    for (let round = 0; round < 6; round += 1) {
      const [person, machine] = [random.pick(people), random.pick(cluster.machines)]
      const repair = random.pick([
        () => isolate(cluster, machine.id),
        () => machine.kill(),
        () => changeLeader(cluster),
      ])()
      await time.sleep(random.below(3000))
      if (person.id.startsWith('key:'))
        await insist(adminKey, `PATCH /keys/${person.name}`, { roles: [random.pick(['client', 'admin'])] })
      losses.percent = 10
      await insist(adminKey, `DELETE /people/${person.id}`)
      losses.percent = 0
      const heal = async () => {
        if (typeof repair === 'function') repair()
        await cluster.start()
      }
      const healsFirst = random.below(2) === 0
      if (healsFirst) await heal()
      // A proposal that was given up may still be committed.
      await time.sleep(9000)
      // Calls are checked again on their way, so only another request shows whether the credential itself is refused.
      for (const informed of cluster.machines) {
        if (!learned.get(informed.parts)?.has(`${person.id}/${person.era + 1}`)) continue
        const { status } = await cluster.send(person.key, 'GET /tools', undefined, { machine: informed })
        if (status !== 401) misuses.push(`${person.id} got ${status} from ${informed.id} at ${time.elapsed}`)
      }
      expect(misuses).toEqual([])
      readmitted.set(person.id, removalsOf(person))
      if (person.id.startsWith('jwt:')) await insist(adminKey, `POST /people/${person.id}/readmit`, {})
      if (!healsFirst) await heal()
      await settleIn(person)
    }
    end.abort()
    await Promise.all(calling)
    expect(misuses).toEqual([])
    expect(Math.min(...Object.values(uses))).toBeGreaterThan(5)
    const isOld = ({ link }) => people.every(({ name, era }) => link.env.TOKEN !== `token-of-${name}-${era}`)
    await cluster.waitFor(
      'the processes of old accounts to end',
      () => !cluster.processesOf('mail').some(isOld),
      20_000,
    )
  })
})
