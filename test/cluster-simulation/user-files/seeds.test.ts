/**
 * Plays applies, prunes, renames, expiries and changes of the issuer. After each, a user's files are either still
 * reachable, or the plan has named that user, and nobody reads another's. Days later, an admin brings all of them back.
 * `TEST_SEED=N` replays a seed.
 */
import { expect, it } from 'vitest'
import { apply } from '../apply/applying.ts'
import { jwt, tokenFor } from '../security/company.ts'
import { changeLeader } from '../world/cluster.ts'
import { dayMs, entries, inOffice, places } from './office.ts'
import { seedsOf } from '../../seeds.ts'

const seeds = seedsOf(2)
const rounds = 3

it.for(seeds)('loses no file, with seed %i', { timeout: 300_000 }, (seed) =>
  inOffice({ seed }, async ({ cluster, hire, started, write, read, pass }) => {
    const random = cluster.random.fork()
    const keys = {
      'jwt:ada': tokenFor('ada', ['staff']),
      'jwt:bob': tokenFor('bob', ['staff']),
      'key:cy': await hire('cy'),
    }
    const servers: Record<string, object> = { ...entries }
    let { issuer } = jwt
    /** By `SERVER USER`: all that was ever written. A note's text is that key. */
    const written: Record<string, Record<string, string>> = {}
    const played: string[] = []
    let count = 0

    async function readAll(): Promise<typeof written> {
      const seen = {}
      for (const server of Object.keys(servers))
        for (const [user, key] of Object.entries(keys)) {
          const [whose, notes] = [`${server} ${user}`, await read(key, server)]
          expect(written[whose] ?? {}, played.join()).toMatchObject(notes)
          if (Object.keys(notes).length > 0) seen[whose] = notes
        }
      return seen
    }
    async function writeSome(names: string[]): Promise<void> {
      for (const server of names)
        for (const user of Object.keys(keys).filter(() => random.below(3) > 0)) {
          const [whose, name] = [`${server} ${user}`, `note${(count += 1)}`]
          await write(keys[user], server, name, whose)
          written[whose] = { ...written[whose], [name]: whose }
        }
    }
    async function applyFiles(): Promise<string[]> {
      const { plan } = await apply(
        cluster,
        { mcpServers: servers, auth: { jwt: { ...jwt, issuer } } },
        { prune: true, takeOver: true },
      )
      for (const server of Object.keys(servers)) await started(server)
      return plan.consequences.flatMap(({ kind, name, users = [] }) =>
        kind === 'files' ? users.map((user) => `${name} ${user}`) : [],
      )
    }
    /** The plan must name exactly those who lose files. That of an expired key is announced by its expiry. */
    async function change(edit: () => unknown): Promise<void> {
      const before = await readAll()
      edit()
      const named = await applyFiles()
      const after = await readAll()
      const lost = Object.keys(before).filter((whose) =>
        Object.keys(before[whose]).some((name) => !after[whose]?.[name]),
      )
      const namedOfReachable = [...new Set(named)].filter((whose) => whose in before)
      expect(namedOfReachable.toSorted(), played.join()).toEqual(lost.toSorted())
    }
    async function restore(server: string, entry: object): Promise<void> {
      const { into } = await cluster.admin(`POST /servers/${server}/restore`, { dryRun: true })
      await cluster.admin(`POST /servers/${server}/restore`, { intoRevision: into?.revision })
      servers[server] = entry
    }

    /** Each event returns the admin's remedy. */
    const ofServers = {
      async update(server, entry) {
        const patch = random.pick([
          { timeoutMs: 9000 },
          { env: { MODE: 'quiet' } },
          { env: { API_TOKEN: 'another-secret-0123' } },
        ])
        await change(() => (servers[server] = { ...entry, ...patch }))
        return () => cluster.admin(`POST /servers/${server}/rollback`, {}).then(() => (servers[server] = entry))
      },
      async prune(server, entry) {
        await change(() => delete servers[server])
        return () => restore(server, entry)
      },
      async rename(server, entry) {
        await change(() => delete servers[server] && (servers[`${server}-${(count += 1)}`] = entry))
        return () => restore(server, entry)
      },
      async pruneAndAddAgain(server, entry) {
        await change(() => delete servers[server])
        await change(() => (servers[server] = entry))
        await writeSome([server])
        return () => restore(server, entry)
      },
    }
    const ofPeople = {
      async changeIssuer() {
        const old = issuer
        await change(() => (issuer = `https://id${(count += 1)}.example.org`))
        return () => cluster.admin('POST /people/transfer', { issuer: old })
      },
      async expire(name) {
        await pass(dayMs)
        keys[`key:${name}`] = await hire(name)
        expect(Object.keys(await readAll()).filter((whose) => whose.endsWith(name))).toEqual([])
        return () => cluster.admin('POST /people/transfer', { from: name, to: name })
      },
    }
    const shuffled = (items) =>
      items
        .map((item) => [random.below(1e6), item])
        .toSorted(([a], [b]) => a - b)
        .map(([, item]) => item)

    await applyFiles()
    for (let round = 0; round < rounds; round += 1) {
      const guest = `guest${round}`
      const ofThisRound = shuffled(Object.keys(ofPeople)).slice(random.below(2))
      if (ofThisRound.includes('expire')) keys[`key:${guest}`] = await hire(guest, { expiresInMs: dayMs })
      await writeSome(Object.keys(servers))
      const events = [
        ...shuffled(places)
          .slice(1)
          .map((server) => [random.pick(Object.keys(ofServers)), server]),
        ...ofThisRound.map((event) => [event, guest]),
      ]
      const remedies = []
      for (const [event, subject] of shuffled(events)) {
        played.push(`${event} ${subject}`)
        remedies.push(await { ...ofServers, ...ofPeople }[event](subject, servers[subject]))
      }
      if (random.below(2) === 0) changeLeader(cluster)
      await pass(random.below(5.9 * dayMs))
      for (const remedy of shuffled(remedies)) await remedy()
      for (const server of Object.keys(servers)) await started(server)
      await applyFiles()
      expect(await readAll(), played.join()).toEqual(written)
    }
  }),
)
