/** Built checkouts of the releases, for upgrade tests and comparisons. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { repositoryRoot } from './node-process.ts'

/** Oldest first. */
export const releases = [
  { commit: '04d2e67', version: '0.1.0', featureLevel: 1 },
  { commit: '312fc2c', version: '0.2.0', featureLevel: 2 },
  { commit: '8584ac9', version: '0.3.0', featureLevel: 3 },
  { commit: 'b2ae39c3', version: '0.4.0', featureLevel: 4 },
  { commit: 'ed7c510d', version: '0.5.0', featureLevel: 5 },
  { commit: 'c677034e', version: '0.6.0', featureLevel: 6 },
  { commit: '1685b487', version: '0.7.0', featureLevel: 7 },
  { commit: 'd66f496f', version: '0.8.0', featureLevel: 8 },
  { commit: 'a83a906b', version: '0.9.0', featureLevel: 9 },
  { commit: 'c79b8f28', version: '0.10.0', featureLevel: 10 },
  { commit: '42401daa', version: '0.11.0', featureLevel: 11 },
  { commit: '8114fcc75', version: '0.12.0', featureLevel: 12 },
  { commit: '1c7bf82cc', version: '0.13.0', featureLevel: 13 },
] as const

export const [firstRelease, secondRelease, thirdRelease] = releases
export const lastRelease = releases.at(-1) ?? firstRelease

/**
 * Builds a release from git with its own lock file, and keeps the result in node_modules/.cache, or in
 * `RELEASED_BUILDS_DIR` if that is set. A folder there that is named like the commit is used as it is.
 */
export async function releasedBuild({ commit }: { commit: string } = lastRelease): Promise<{
  dir: string
  cli: string
}> {
  const cache = process.env['RELEASED_BUILDS_DIR'] ?? path.join(repositoryRoot, 'node_modules/.cache/quorate-releases')
  const dir = path.resolve(cache, commit)
  const cli = path.join(dir, 'dist/cli/main.js')
  if (existsSync(cli)) return { dir, cli }
  await mkdir(path.dirname(dir), { recursive: true })
  // The build treats every path below node_modules as a dependency, so it runs elsewhere.
  const cwd = await mkdtemp(path.join(tmpdir(), 'quorate-release-'))
  const staged = `${dir}.${process.pid}`
  try {
    await run('git', ['archive', '--output', path.join(cwd, 'source.tar'), commit], {
      cwd: repositoryRoot,
    }).catch((cause: unknown) => {
      throw new Error(`cannot export commit ${commit}; run "git fetch --unshallow" or set RELEASED_BUILDS_DIR`, {
        cause,
      })
    })
    await run('tar', ['-xf', 'source.tar'], { cwd })
    // test/environment.ts hides these certificates from tests.
    const env = { NODE_EXTRA_CA_CERTS: process.env['MACHINE_CA_CERTS'], ...process.env }
    await run('npm', ['ci', '--include=dev', '--prefer-offline', '--no-audit', '--no-fund'], { cwd, env })
    // Later releases have been built by their `prepare` script.
    if (!existsSync(path.join(cwd, 'dist/cli/main.js'))) await run('npm', ['run', 'build'], { cwd })
    await run('mv', [cwd, staged])
    if (!existsSync(cli)) await rename(staged, dir)
  } finally {
    for (const folder of [cwd, staged]) await rm(folder, { recursive: true, force: true })
  }
  return { dir, cli }
}

/** For a script that imports a release's source, which Node.js refuses to do below node_modules. */
export function keepBuildsOutsideModules(): void {
  process.env['RELEASED_BUILDS_DIR'] ??= path.join(tmpdir(), 'quorate-releases')
}

const run = promisify(execFile)
