/** One round: a person uses their rights in every way, the calls wait, the rights end, and the waits end. */
import { adminKey, changeLeader, isolate } from '../world/cluster.ts'
import { endings, hire } from './endings.ts'
import { news, type Office } from './office.ts'
import { ways, type Person } from './ways.ts'

/** Each may return the function that ends it. */
const faults = [
  (cluster, machine) => isolate(cluster, machine.id),
  (_cluster, machine) => machine.freeze(),
  (_cluster, machine) => machine.kill(),
  (cluster) => changeLeader(cluster),
  () => undefined,
]

/** `change` runs while the calls wait. Resolves with the time at which the waits ended. */
export async function playRound(office: Office, person: Person, change: () => Promise<unknown>): Promise<number> {
  const { cluster } = office
  const { time, random } = cluster
  const open = await office.close()
  const uses = Object.values(ways).map((use) => time.sleep(random.below(700)).then(() => use(office, person)))
  uses.push(publishNews(office))
  await change()
  await time.sleep(random.between(20, 400))
  const openedAt = time.wall
  open()
  await approveAll(office)
  await Promise.all(uses)
  await cluster.send(adminKey, `POST /workflows/schedule-${person.who}/pause`, {})
  return openedAt
}

export async function endRights(office: Office, by: string, holds: Person['holds'], hasFaults: boolean): Promise<void> {
  const { cluster, ledger } = office
  const { time, random } = cluster
  const { end, spares } = endings[by]
  const who = `${by}-${holds}`
  const person = await hire(office, who, holds, end === undefined ? random.between(2000, 3000) : undefined)
  let healed: Promise<void>
  await playRound(office, person, async () => {
    healed = hasFaults ? injectFault(cluster) : Promise.resolve()
    await time.sleep(random.between(1000, 1500))
    await (end?.(office, person) ?? time.sleep(Math.max(0, person.expiresAt - time.wall)))
    ledger.ends.set(who, { spares, ...(end ? { index: office.lastChange } : { at: person.expiresAt }) })
    if (by === 'replaced') healed = healed.then(() => noteReplacement(office, who))
  })
  await healed
}

async function injectFault(cluster): Promise<void> {
  const { time, random } = cluster
  await time.sleep(random.below(1500))
  const repair = random.pick(faults)(cluster, random.pick(cluster.machines))
  await time.sleep(random.below(5000))
  repair?.()
  await cluster.start()
}

/** A write through each node shows that it knows the new key, and follows the runs that it has started before. */
async function noteReplacement({ cluster, ledger }: Office, who: string): Promise<void> {
  for (const machine of cluster.machines)
    await cluster.waitFor(
      'a write',
      async () => (await cluster.send(adminKey, 'PUT /kv/a', 1, { machine })).status === 200,
    )
  const keyId = ledger.acts.find((act) => act.who === who && act.way === 'http' && act.keyId !== undefined)?.keyId
  if (keyId !== undefined) ledger.replaced.set(who, { keyId, at: cluster.time.wall })
}

async function publishNews({ cluster }: Office): Promise<void> {
  for (let count = 0; count < 25; count += 1) {
    void cluster.send(adminKey, 'PUT /kv/news', { news, count })
    await cluster.time.sleep(200)
  }
}

async function approveAll(office: Office): Promise<void> {
  const { approvals } = await office.insist('GET /approvals')
  await Promise.all(approvals.map(({ id }) => office.cluster.send(adminKey, `POST /approvals/${id}/approve`, {})))
}
