/** What must hold after any sequence of an operator's actions. */
import { expect } from 'vitest'
import { waitFor } from '../../wait.ts'
import type { Machine, Site } from './site.ts'

const settleMs = 120_000
/** How long a server's status may lag behind. It covers a failure detection and an election on a busy machine. */
const statusLagMs = 30_000

/** Waits until `problemOf` finds nothing on any running member. */
async function untilAll(site: Site, what: string, problemOf: (machine: Machine, status) => Promise<unknown>) {
  let problem: string
  const holds = async () => {
    for (const machine of site.members.filter(site.isOn)) {
      const status = await site.client.send(machine.address, 'GET', '/v1/status')
      const found =
        status === null
          ? `has no status: ${site.client.failures.get(`${machine.address}/v1/status`)}`
          : await problemOf(machine, status)
      problem = `${machine.id} ${String(found)}; its verdict is ${JSON.stringify(status?.verdict)}`
      if (found) return false
    }
    return true
  }
  await waitFor(() => `${what}, but ${problem}`, holds, settleMs, 500)
}

/** While a member is broken, no node says Healthy, and Unavailable means that writes through that node fail. */
export async function checkVerdictsOfFault(site: Site): Promise<void> {
  await untilAll(site, 'verdicts that report the fault', async ({ address }, { verdict }) => {
    if (verdict.state === 'healthy') return 'says Healthy'
    const canWrite = await site.client.put(address)
    return canWrite === (verdict.state === 'unavailable') && (canWrite ? 'accepts writes' : 'accepts no writes')
  })
}

/** While a machine is off, a server that claims to serve answers, and one that does not says why. */
export async function checkServerStatus({ client, members, isOn }: Site): Promise<void> {
  const check = ({ id, address }: Machine) => {
    let view
    const isTruthful = async () => {
      // Without a majority, the verdict gives the reason.
      if ((await client.send(address, 'GET', '/v1/status'))?.verdict.state === 'unavailable') return true
      view = await client.send(address, 'GET', '/v1/servers/notes')
      return view?.isServing ? client.append(address) : Boolean(view?.problem)
    }
    return waitFor(() => `a true status of the server on ${id}: ${JSON.stringify(view)}`, isTruthful, statusLagMs, 500)
  }
  await Promise.all(members.filter(isOn).map(check))
}

/** The members form one healthy cluster with nobody else in it. It holds each acknowledged write once, and no refused one. */
export async function checkSettled(site: Site): Promise<void> {
  const { client, members } = site
  const expected = members.map(({ id, address }) => `${id}=${address}:6270`).sort()
  await untilAll(site, `a healthy cluster of ${expected.join(' ')}`, async ({ address }, status) => {
    const seen = status.members.map(({ id, addresses }) => `${id}=${addresses?.http}`).sort()
    if (seen.join() !== expected.join()) return `has the members ${seen.join(' ')}`
    if (status.verdict.state !== 'healthy') return 'is not healthy'
    const voters = status.members.filter(({ raft }) => raft !== 'learner').length
    if (members.length >= 3 && voters < 3) return `has ${voters} voters`
    return !((await client.put(address)) && (await client.append(address))) && 'fails a write or a call'
  })
  // Each member has just written, so a member of a second cluster would lack the others' keys.
  const { keys, lines } = structuredClone(client.acknowledged)
  expect(members.filter(site.isOn), 'the members that run').toEqual(members)
  for (const { id, address } of members) {
    const stored = await waitFor(`the data through ${id}`, () => client.stored(address), settleMs, 500)
    const present = new Set([...stored.keys, ...stored.lines])
    const lost = [...keys, ...lines].filter((write) => !present.has(write))
    expect(lost, `acknowledged writes that are lost, read through ${id}`).toEqual([])
    expect([...present.intersection(client.refused)], `refused writes, read through ${id}`).toEqual([])
    expect(stored.lines, 'each call ran once').toEqual([...new Set(stored.lines)])
  }
}

export async function checkStaysOut(site: Site, { address, name }: Machine): Promise<void> {
  expect(await site.client.put(address), `the retired machine ${name} accepts a write`).toBe(false)
}
