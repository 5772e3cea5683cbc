/** The forms of entry that `server add` can write, and the differences from a direct connection that the manual lists. */
import { readFileSync } from 'node:fs'

export type Form = {
  /** The kinds of entry that it belongs to, as the table in the reference names them. */
  readonly kinds: readonly string[]
  readonly flags: readonly string[]
  readonly isUrl?: true
  readonly isAnonymous?: true
  readonly isPersonal?: true
}

const personal = ['--env', 'TOKEN=${personal:token}']

export const forms: Readonly<Record<string, Form>> = {
  'no flag': { kinds: ['per user'], flags: [] },
  '--stateful': { kinds: ['per user'], flags: ['--stateful'] },
  '--user-volumes': { kinds: ['per user'], flags: ['--user-volumes'] },
  '--stateless': { kinds: ['stateless'], flags: ['--stateless'] },
  '--stateless with a personal credential': {
    kinds: ['personal'],
    flags: ['--stateless', ...personal],
    isPersonal: true,
  },
  '--volume': { kinds: ['volume'], flags: ['--volume'] },
  '--exclusive': { kinds: ['exclusive'], flags: ['--exclusive'] },
  'isolation: auto': {
    kinds: ['automatic'],
    flags: ['--set', 'isolation=auto', '--set', 'questions=true'],
    isAnonymous: true,
  },
  'a URL': { kinds: ['URL'], flags: [], isUrl: true },
  'a shared URL': { kinds: ['shared URL'], flags: ['--set', 'isolation=shared'], isUrl: true },
}

const page = readFileSync(new URL('../../docs/reference/servers/differences.md', import.meta.url), 'utf8')

/** For each subject in the table of differences, the kinds of entry that it applies to. */
export const listedDifferences: ReadonlyMap<string, { kinds: string[]; eras: string }> = new Map(
  page
    .split('\n## The differences\n')[1]
    .split('\n')
    .filter((line) => line.startsWith('|'))
    .slice(2)
    .map((row) => row.split('|').map((cell) => cell.trim()))
    .map(([, subject, kinds, eras]) => [subject, { kinds: kinds.split(', '), eras }]),
)

export function isListed(subject: string, { kinds }: Form, server: 'legacy' | 'modern' = 'legacy'): boolean {
  const row = listedDifferences.get(subject)
  if (row === undefined || (server === 'modern' && row.eras !== 'both')) return false
  return kinds.some((kind) => row.kinds.includes(kind))
}
