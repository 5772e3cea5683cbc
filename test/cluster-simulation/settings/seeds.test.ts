/**
 * While admins change settings, and nodes die, lose their disks and are restored: no acknowledged setting is lost, and
 * nobody gets in whom every version of the settings refuses. `TEST_SEED=N` replays a seed.
 */
import { expect, it } from 'vitest'
import { adminKey, changeLeader, injectLosses, isolate, restoreBackup } from '../world/cluster.ts'
import { analyst, apiKeys, noDrop, play } from './team.ts'
import { seedsOf } from '../../seeds.ts'

const seeds = seedsOf(2)

/** Both refuse ada's `drop`, but the roles of one with the policies of the other would allow it. */
const versions = [
  { 'auth.roles': { analyst: { tools: ['sql__*'] } }, policies: [noDrop] },
  { 'auth.roles': { analyst }, policies: [] },
]
/** Only a file that gets lost keeps bob from reading. */
const notBob = { name: 'not-bob', tools: ['sql__read'], when: 'principal.id == "key:bob"', deny: 'not for bob' }

it.each(seeds)('loses no setting and lets nobody in, with seed %i', (seed) =>
  play(
    async (cluster, team) => {
      const { random, time } = cluster
      await cluster.admin('PATCH /settings', { sections: versions[0] })
      await time.sleep(2000)
      const losses = injectLosses(cluster)
      const acknowledged = []
      const admitted = []
      const end = new AbortController()
      let refusals = 0
      const repeat = async (step) => {
        while (!end.signal.aborted) await step().then(() => time.sleep(random.between(50, 600)))
      }
      const probe = (who, tool) => async () => {
        const { status } = await team.call(who, tool)
        if (status === 200) admitted.push(`${who} ${tool} at ${time.elapsed}`)
        if (status === 403) refusals += 1
      }
      let count = 0
      const addRole = async () => {
        const { status, body } = await cluster.send(adminKey, 'GET /settings')
        if (status !== 200) return
        const [name, version] = [`role-${(count += 1)}`, random.pick(versions)]
        const roles = { ...body.stored['auth.roles'], ...version['auth.roles'], [name]: {} }
        const adopted = body.stored.policies?.filter((policy) => policy.name === notBob.name) ?? []
        const policies = [...adopted, ...version.policies]
        const change = { sections: { 'auth.roles': roles, policies }, ifRevision: body.revision }
        if ((await cluster.send(adminKey, 'PATCH /settings', change)).status === 200) acknowledged.push(name)
      }
      const users = [addRole, addRole, probe('ada', 'drop'), probe('bob', 'read')].map(repeat)

      const forget = (file) => void (delete file.policies, (file.auth = { apiKeys }))
      const faults = {
        async kill(machine) {
          machine.cutPower()
          await time.sleep(random.between(100, 3000))
          await cluster.start()
        },
        async isolate({ id }) {
          const repair = isolate(cluster, id)
          await time.sleep(random.between(500, 3000)).then(repair)
        },
        async lose() {
          losses.percent = 15
          changeLeader(cluster)
          await time.sleep(2000)
          losses.percent = 0
        },
        replace: (machine) => team.replace(machine, forget),
        restore: (machine) => (forget(machine.config), restoreBackup(cluster)),
        adopt: ({ id }) => cluster.send(adminKey, 'POST /settings/adopt', { node: id }),
      }
      await faults[random.pick(['replace', 'restore'])](cluster.machine('n1'))
      // Some faults take almost no time, so more follow until the users have done enough.
      const hasEnough = () => Math.min(refusals, acknowledged.length) > 3
      for (let step = 0; step < (hasEnough() ? 4 : 20); step += 1)
        await random.pick(Object.values(faults))(random.pick(cluster.machines))
      end.abort()
      await Promise.all(users)

      expect(admitted).toEqual([])
      expect(Math.min(refusals, acknowledged.length)).toBeGreaterThan(3)
      for (const machine of cluster.machines) {
        const { stored } = await cluster.admin('GET /settings', undefined, { machine })
        expect(Object.keys(stored['auth.roles'])).toEqual(expect.arrayContaining(acknowledged))
      }
    },
    { seed, configure: ({ id, config }) => id === 'n1' && (config.policies = [notBob]) },
  ),
)
