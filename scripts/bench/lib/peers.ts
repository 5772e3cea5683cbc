/** Other projects' programs, which benchmarks run beside Quorate. None is a dependency, so each may be missing. */
import { accessSync, constants } from 'node:fs'
import path from 'node:path'

/** Looks in the folders of `BENCH_PEERS_PATH`, then in those of `PATH`. Says so if the program is in none. */
export function findPeer(program: string, howToInstall: string): string | undefined {
  const folders = ['BENCH_PEERS_PATH', 'PATH'].flatMap((name) => process.env[name]?.split(path.delimiter) ?? [])
  const found = folders.map((folder) => path.resolve(folder, program)).find(isExecutable)
  if (found === undefined)
    console.error(`skipping ${program}, which is not in BENCH_PEERS_PATH or PATH: ${howToInstall}`)
  return found
}

function isExecutable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK)
    return true
  } catch {
    return false
  }
}
