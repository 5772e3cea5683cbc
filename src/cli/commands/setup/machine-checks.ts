/** What `create` and `join` find out about this machine before they change anything. */
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { accessSync, constants, existsSync, statSync } from 'node:fs'
import { createServer, isIPv6, type Server } from 'node:net'
import { networkInterfaces } from 'node:os'
import path from 'node:path'
import { externalAddresses, type Interfaces } from '../../../features/cluster/address/interfaces.ts'
import { nodeAddresses } from '../../../features/security/tls/node-addresses.ts'
import { formatAddress, isLoopbackHost, parseAddress, type Address } from '../../../model/addresses.ts'
import { certifiableHost, parseIp } from '../../../model/hosts.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isPeerListener } from '../../../net/peers/connect-once.ts'
import { badUsage } from './setup-options.ts'

/** A machine without a clock battery starts long before this. */
const earliestTime = Date.UTC(2025, 0)
const probeMs = 3000

/** The one address at which other machines can reach this one. */
export function ownHost(interfaces: Interfaces = networkInterfaces()): string {
  const [first, ...others] = externalAddresses(interfaces)
  if (first === undefined)
    throw badUsage('this machine has no network address; for a cluster on this machine alone, add --host 127.0.0.1')
  if (others.length === 0) return certifiableHost(first.address) ?? first.address
  const choices = [first, ...others].map(({ address, name }) => `\n  --host ${address}    (${name})`)
  throw badUsage(
    `this machine has several addresses; add the one at which the other machines reach it:${choices.join('')}`,
  )
}

/** Whether others reach this host over IPv6 only. False for a name that this machine cannot resolve. */
export async function hasOnlyIpv6(host: string, resolve = addressesOf): Promise<boolean> {
  const all = await resolve(host).catch(() => [])
  // Many systems resolve their own name to a loopback address too, which no other machine gets for it.
  const remote = all.filter((address) => !isLoopbackHost(address) && parseIp(address)?.range() !== 'linkLocal')
  return remote.length > 0 ? remote.every(isIPv6) : all.length > 0 && all.every(isIPv6)
}

async function addressesOf(host: string): Promise<string[]> {
  return (await lookup(host, { all: true })).map(({ address }) => address)
}

/** Certificates that are made now would be invalid once the clock is corrected. */
export function checkClock(now: number): void {
  if (now >= earliestTime) return
  throw new OperatingError(
    'clock-skew',
    `the clock of this machine says ${new Date(now).toISOString()}; set it, for example with "timedatectl set-ntp true"`,
  )
}

export function checkWritable(dir: string): void {
  let existing = dir
  while (!existsSync(existing)) existing = path.dirname(existing)
  if (!statSync(existing).isDirectory()) throw badUsage(`${existing} is a file; choose another directory`)
  try {
    accessSync(existing, constants.W_OK | constants.X_OK)
  } catch {
    throw badUsage(`you cannot write to ${existing}; choose another directory, or run this with sudo`)
  }
}

/**
 * Listens on the node's three ports, which shows that they are free, and lets a member try them. Resolves to the function
 * that frees them again.
 */
export async function holdPorts(host: string, firstPort: number, isIpv6: boolean): Promise<() => Promise<void>> {
  const servers: Server[] = []
  const release = async (): Promise<void> => {
    await Promise.all(servers.splice(0).map((server) => once(server.close(), 'close')))
  }
  for (const address of Object.values(nodeAddresses(host, firstPort, isIpv6).listen)) {
    const server = createServer((socket) => socket.destroy())
    try {
      await once(server.listen(parseAddress(address)), 'listening')
      servers.push(server)
    } catch (cause) {
      await release()
      throw portError(address, cause)
    }
  }
  return release
}

/**
 * Call it while this machine holds its ports, so that a node which answers must be another machine's. Silence proves
 * nothing, because a machine behind NAT may not reach its own address. `own` is the address that reaches the cluster.
 */
export async function refuseOtherNodeAt({ host, port }: Address, own: string): Promise<void> {
  const peer = { host, port: port + 1 }
  if (host === own || !(await isPeerListener(peer, probeMs))) return
  throw badUsage(
    `another machine's node answers at ${formatAddress(peer)}, so the link was not used; --host takes the address of this machine, such as: --host ${own}`,
  )
}

function portError(address: string, cause: unknown): OperatingError {
  const port = parseAddress(address)?.port
  const other = 'choose three other ports with --port'
  const { code } = cause as NodeJS.ErrnoException
  if (code === 'EADDRINUSE')
    return new OperatingError(
      'listen-failed',
      `port ${port} is in use; if a node runs here, stop it first, or ${other}`,
    )
  if (code === 'EACCES') return new OperatingError('listen-failed', `only root may listen on port ${port}; ${other}`)
  return new OperatingError('listen-failed', `cannot listen on ${address}; check --host`, { cause })
}
