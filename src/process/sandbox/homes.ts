/**
 * The homes of sandboxed servers. A home outlives a process and a definition, and it holds package caches and tokens,
 * so whoever writes to it can take over the next process. Processes therefore share a home only if they may see the
 * same secrets: they have the same server name, the same `trustDomain` and the same account.
 *
 * The first trust domain of a name on a node gets `sandboxes/NAME`, and later ones `sandboxes/NAME+2` and so on.
 * `sandbox-domains/NAME` lists them in that order, one on each line. A principal's own process adds `@ACCOUNT`.
 */
import { closeSync, fsyncSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import path from 'node:path'
import type { ConfiguredServer } from '../../model/server/configured-server.ts'
import { stepsDirectory } from '../../model/server/step-directory.ts'
import { removeNoFollow } from '../../std/os/no-follow.ts'

export function homeOf(dataDir: string, server: Pick<ConfiguredServer, 'name' | 'trustDomain' | 'account'>): string {
  const { name, trustDomain = 'file', account } = server
  const position = positionOf(path.join(dataDir, 'sandbox-domains', name), trustDomain)
  return path.resolve(
    dataDir,
    'sandboxes',
    `${name}${position > 1 ? `+${position}` : ''}${account ? `@${account}` : ''}`,
  )
}

/** A server from a file has no `trustDomain`, and a shared process no `account`. */
export type Home = {
  readonly directory: string
  readonly server: string
  readonly trustDomain: string | undefined
  readonly account: string | undefined
}

export async function listHomes(dataDir: string): Promise<Home[]> {
  const root = path.resolve(dataDir, 'sandboxes')
  const domainsByServer = new Map<string, string[]>()
  const homes: Home[] = []
  for (const name of await readdir(root).catch(() => [])) {
    const [, server, position = '1', account] = /^([^+@]+)(?:\+(\d+))?(?:@(.+))?$/.exec(name) ?? []
    if (server === undefined) continue
    if (!domainsByServer.has(server)) {
      const list = await readFile(path.join(dataDir, 'sandbox-domains', server), 'utf8').catch(() => '')
      domainsByServer.set(server, list.split('\n'))
    }
    const domain = domainsByServer.get(server)?.[Number(position)]
    homes.push({
      directory: path.join(root, name),
      server,
      trustDomain: domain === 'file' ? undefined : domain,
      account,
    })
  }
  return homes
}

/** Deletes the homes and step files of accounts that have ended. Rejects if a process is still writing to one. */
export async function removeEndedHomes(dataDir: string, hasEnded: (account: string) => boolean): Promise<void> {
  const failures: unknown[] = []
  for (const root of [path.join(dataDir, 'sandboxes'), stepsDirectory(dataDir, '')])
    for (const name of await readdir(root).catch(() => [])) {
      const [, account] = name.split('@')
      if (account !== undefined && hasEnded(account))
        await removeNoFollow(Buffer.from(path.join(root, name))).catch((error: unknown) => failures.push(error))
    }
  if (failures.length > 0) throw failures[0]
}

/** Counts from 1. A new domain is on disk before its home is used. */
function positionOf(list: string, domain: string): number {
  mkdirSync(path.dirname(list), { recursive: true, mode: 0o700 })
  const descriptor = openSync(list, 'a+', 0o600)
  try {
    // Each domain follows its line break, so one that a crash has cut off keeps its position.
    const domains = readFileSync(descriptor, 'utf8').split('\n')
    if (domains.includes(domain)) return domains.indexOf(domain)
    writeFileSync(descriptor, `\n${domain}`)
    fsyncSync(descriptor)
    return domains.length
  } finally {
    closeSync(descriptor)
  }
}
