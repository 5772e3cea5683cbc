/**
 * What the releases have promised, as files in test/fixtures/releases/COMMIT/. `npm run freeze` writes them with the
 * release's own code, and the tests compare them with today's.
 *
 * - `names.txt`: the names that a program can rely on (names.ts). Only the last release has it.
 * - `examples.jsonl`: the examples of the package and the manual, with what they print (examples.ts). Likewise.
 * - `expressions.jsonl`: the expressions that a release has added, with their values (expressions.ts). Every release
 *   keeps it, because stored workflows and policies hold expressions.
 */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { repositoryRoot } from '../node-process.ts'

export type Release = { readonly commit: string; readonly version: string }

export function recordPath({ commit }: Release, file: string): string {
  return path.join(repositoryRoot, 'test/fixtures/releases', commit, file)
}

export function recordedLines(release: Release, file: string): string[] {
  return readFileSync(recordPath(release, file), 'utf8').split('\n').filter(Boolean)
}
