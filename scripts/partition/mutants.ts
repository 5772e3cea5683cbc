/**
 * Builds of the product with one bug each, to verify that a scenario catches it: the simulations' mutants, and a few
 * that show only in whole processes.
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { autopilotMutants } from '../../test/integration/cluster/autopilot/mutants.ts'
import { buildPatched, type SourcePatch } from '../../test/e2e/other-build.ts'
import { gossipMutants } from '../../test/cluster/gossip/mutants.ts'
import { mutants as raftMutants } from '../../test/consensus-simulation/mutants/mutants.ts'

type Mutant = SourcePatch & { readonly name: string }

/** `file` under src/. */
const ownMutants: readonly Mutant[] = [
  {
    // No member offers to relay a link.
    name: 'nobody-relays',
    file: 'net/transport/relay/relays.ts',
    search: 'return this.grants.wanted(from, node)',
    replace: 'return undefined',
  },
  {
    // After its first entries a node keeps the log in memory only.
    name: 'log-stays-in-memory',
    file: 'cluster/storage/record-log-store.ts',
    search: 'await writing.write({ sync })',
    replace: 'if (seq < 20) await writing.write({ sync })',
  },
  {
    // A joining node is accepted but never added to the configuration.
    name: 'joiner-is-not-added',
    file: 'features/cluster/membership/joining/joins.ts',
    search: "await cluster.change({ kind: 'add-learner', node, promote: false, isVacant: true }, stepMs)",
    replace: '',
  },
  {
    // No member is bound to its data directory, so a replaced machine votes again.
    name: 'members-count-by-name',
    file: 'model/cluster/feature-level.ts',
    search: 'directoryIds: 11,',
    replace: 'directoryIds: 1000,',
  },
  {
    // No start is recorded, so an old copy of a member's data directory votes.
    name: 'starts-are-not-recorded',
    file: 'model/cluster/feature-level.ts',
    search: 'histories: 12,',
    replace: 'histories: 1000,',
  },
  {
    // A leaving node exits without removing itself from the configuration.
    name: 'leaver-stays-a-voter',
    file: 'features/cluster/drain/draining.ts',
    search: 'await this.#options.leave()',
    replace: 'await Promise.resolve()',
  },
]

export const mutants: readonly Mutant[] = [
  ...ownMutants,
  ...[...raftMutants, ...gossipMutants, ...autopilotMutants].map(({ name, file, search, replace }) => ({
    name,
    file: file.replace(/^src\//, ''),
    search,
    replace,
  })),
]

export function isMutant(name: string): boolean {
  return mutants.some((mutant) => mutant.name === name)
}

/** The CLI of a build with this bug. Call `remove` after its last node has exited. */
export async function buildMutant(name: string): Promise<{ cli: string; remove: () => Promise<void> }> {
  const mutant = mutants.find((each) => each.name === name)
  if (mutant === undefined) throw new Error(`there is no mutant ${name}`)
  const dir = await mkdtemp(path.join(tmpdir(), 'quorate-mutant-'))
  return { cli: await buildPatched(dir, [mutant]), remove: () => rm(dir, { recursive: true, force: true }) }
}
