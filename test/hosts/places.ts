/** The folders and the address that run.sh has prepared. */
import path from 'node:path'

function given(name: string): string {
  const value = process.env[name]
  if (value === undefined) throw new Error('run this file with "npm run release:check -- hosts"')
  return value
}

/** Filled by prepare.sh, and kept between runs. */
export const cache = given('HOSTS_CACHE')
export const work = given('HOSTS_WORK')
export const cgroup = given('HOSTS_CGROUP')

/** Every host sees this folder at /srv. It stands in for `scp`. */
export const shared = path.join(work, 'shared')

/** Where the hosts reach the test's own processes. */
export const bridgeAddress = '10.96.0.1'
export const mirrorUrl = `http://${bridgeAddress}:8080`

/** The last release, or this checkout. Each has a folder in `shared`, with its npm archive and that unpacked. */
export type Build = 'released' | 'current'
