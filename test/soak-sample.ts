/** The slow tests that no other part of the release check runs, in an order that a seed chooses. */
import type { Part } from '../scripts/lib/parts.ts'
import { Random } from '../src/std/random.ts'
import { allMutants } from './all-mutants.ts'
import { releaseParts } from './release-parts.ts'
import { soakParts } from './soak-parts.ts'
import { isSoakFile } from './tiers.ts'

/** Soak files and mutants alternate, so that a short sample has both. */
export function soakSample(seed: number): Part[] {
  const random = new Random(seed)
  const shuffled = (parts: readonly Part[]): Part[] =>
    parts
      .map((part) => ({ part, rank: random.uint32() }))
      .sort((a, b) => a.rank - b.rank)
      .map(({ part }) => part)
  const [files, mutants] = [shuffled(otherSoakFiles()), shuffled(allMutants.map(({ name }) => mutantPart(name)))]
  const pairs = Array.from({ length: Math.max(files.length, mutants.length) }, (_, at) => [files[at], mutants[at]])
  return pairs.flat().filter((part) => part !== undefined)
}

/** Each file runs as its part of the soak suite would run it, or as that part's first shard. */
function otherSoakFiles(): Part[] {
  const covered = new Set(releaseParts.flatMap(({ command }) => command))
  return soakParts.flatMap(({ command, files, shard = '1/1' }) =>
    files
      .filter((file) => shard.startsWith('1/') && isSoakFile(file) && !covered.has(file))
      .map((file) => ({
        name: file,
        command: [...command.filter((word) => !files.includes(word)), file],
        env: { QUORATE_SOAK: '1', QUORATE_SHARD: shard },
        isOptional: true,
      })),
  )
}

function mutantPart(name: string): Part {
  return { name: `mutant ${name}`, command: ['node', 'scripts/mutants.ts', '--only', name] }
}
