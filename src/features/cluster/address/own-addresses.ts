/**
 * Notices that a machine has lost the address that its node advertises.
 *
 * An advertised address that no interface has is not a fault in itself: it may belong to a NAT or a load balancer. A node
 * cannot find out by dialling it either, because many NATs do not forward their own network's connections. So the node
 * records each advertised address that it sees on an interface. Only a recorded address can be lost.
 *
 * A data directory from release 0.10.0 or earlier has no record. Until it has one, an address that no interface has counts
 * as lost only if the other nodes cannot connect to it either.
 */
import path from 'node:path'
import { listeners } from '../../../config/check.ts'
import type { Config } from '../../../config/schema.ts'
import { isLoopbackHost, parseAddress } from '../../../model/addresses.ts'
import { parseIp } from '../../../model/hosts.ts'
import type { Log } from '../../../std/log/log.ts'
import type { Files } from '../../../std/os/files.ts'
import type { Finding } from '../../../model/cluster/finding.ts'
import { externalAddresses, type Interfaces } from './interfaces.ts'

export type OwnAddressesOptions = {
  readonly node: string
  readonly config: Pick<Config, 'listen' | 'advertise'> & { readonly node: Pick<Config['node'], 'dataDir' | 'voter'> }
  /** Null if the system does not tell. */
  readonly interfaces: () => Interfaces | null
  /** The node runs for the first time, so it cannot have lost an address yet. */
  readonly isNew: boolean
  /** Whether the other voters have all tried in vain to connect to this node. */
  readonly isUnreached: () => boolean
  /** Whether another member advertises the same HTTP address. It may then be a floating one, which moves between them. */
  readonly sharesHttpAddress?: () => boolean
  readonly files: Pick<Files, 'readFile' | 'writeFile'>
  readonly log: Log
}

/** An IP address that the node tells others, and the key that sets it. */
type Advertised = { readonly key: string; readonly ip: string; readonly listensOn: string }

type Request = {
  readonly headers: { readonly host?: string | undefined }
  readonly socket: { readonly localAddress?: string | undefined }
}

const fileName = 'own-addresses.json'

export class OwnAddresses {
  readonly #options: OwnAddressesOptions
  readonly #advertised: readonly Advertised[]
  #recorded: readonly string[] | null
  #lost: readonly Advertised[] = []
  #saved = Promise.resolve()

  private constructor(options: OwnAddressesOptions, advertised: readonly Advertised[], recorded: string[] | null) {
    this.#options = options
    this.#advertised = advertised
    this.#recorded = recorded
  }

  /** Null if the node advertises only names and loopback addresses, which leaves nothing to check. */
  static async open(options: OwnAddressesOptions): Promise<OwnAddresses | null> {
    const advertised = advertisedIn(options.config)
    return advertised.length === 0 ? null : new OwnAddresses(options, advertised, await readRecord(options))
  }

  /** Records the advertised addresses that an interface has now, and returns the finding. */
  check(): Finding | null {
    const interfaces = this.#options.interfaces()
    if (interfaces === null) return null
    const { isNew, sharesHttpAddress } = this.#options
    const present = addressesOf(interfaces)
    const unshared = this.#advertised.filter(({ key }) => key !== 'advertise.http' || sharesHttpAddress?.() !== true)
    const ips = new Set(unshared.map(({ ip }) => ip))
    const own = [...ips].filter((ip) => present.has(ip) || this.#recorded?.includes(ip) === true)
    if (own.length > 0 || this.#recorded !== null || isNew) this.#record(own)
    return this.finding(interfaces)
  }

  /** Changes nothing on disk, so a command may call it beside the node. */
  finding(interfaces = this.#options.interfaces()): Finding | null {
    if (interfaces === null) return null
    const { node, config, isUnreached } = this.#options
    const present = addressesOf(interfaces)
    const wasOwn = (ip: string): boolean => this.#recorded?.includes(ip) ?? (config.node.voter && isUnreached())
    this.#lost = this.#advertised.filter(({ ip }) => !present.has(ip) && wasOwn(ip))
    if (this.#lost.length === 0) return null
    const ips = [...new Set(this.#lost.map(({ ip }) => ip))].join(' and ')
    return {
      message:
        this.#recorded === null
          ? `${node} advertises ${ips}, but its machine does not have that address, and no other voter can connect to it.`
          : `${node} advertises ${ips}, but its machine no longer has that address.`,
      advice: adviceFor(node, this.#lost, interfaces),
      // It may be a laptop, which changes networks every day and only dials out.
      ...(!config.node.voter && { severity: 'warning' }),
    }
  }

  /**
   * Call it for each request. One that was sent to a lost address, and has arrived at another, shows that a NAT has that
   * address now and forwards it to this node.
   */
  requestArrived(request: Request): void {
    if (this.#lost.length === 0) return
    const { host = '' } = request.headers
    const asked = canonical(parseAddress(host)?.host ?? host)
    if (!this.#lost.some(({ ip }) => ip === asked) || canonical(request.socket.localAddress ?? host) === asked) return
    this.#record(this.#recorded?.filter((ip) => ip !== asked) ?? [])
  }

  /** Resolves when the record is written. */
  close(): Promise<void> {
    return this.#saved
  }

  #record(ips: readonly string[]): void {
    if (ips.join() === this.#recorded?.join()) return
    const { config, files, log } = this.#options
    this.#recorded = ips
    this.#saved = this.#saved
      .then(() =>
        files.writeFile(path.join(config.node.dataDir, fileName), `${JSON.stringify(ips)}\n`, { mode: 0o600 }),
      )
      .catch((error: unknown) => log.warn('address-not-recorded', { error }))
  }
}

function adviceFor(node: string, lost: readonly Advertised[], interfaces: Interfaces): string {
  const choices = externalAddresses(interfaces).map(({ address }) => address)
  if (choices.length === 0) return `The machine has no other address either. Check the network of ${node}.`
  const shown = choices.length > choicesShownMax ? 'its new address' : choices.join(' or ')
  const keys = lost.map(({ key }) => key).join(', ')
  const needsIpv6 = choices.every((ip) => ip.includes(':')) && lost.some(({ listensOn }) => listensOn === '0.0.0.0')
  const listen = needsIpv6 ? ' Under "listen", replace 0.0.0.0 with [::].' : ''
  return `In the configuration of ${node}, put ${shown} in ${keys}.${listen} Then restart the node. If your login does not find it, run "quorate login --url" with its new URL.`
}

const choicesShownMax = 3

function advertisedIn({ listen, advertise }: OwnAddressesOptions['config']): Advertised[] {
  const hostOf = (address: string): string => parseAddress(address)?.host ?? ''
  return listeners.flatMap((name) => {
    const ip = canonical(hostOf(advertise[name] ?? listen[name]))
    if (ip === null || isLoopbackHost(ip)) return []
    return { key: `${advertise[name] === null ? 'listen' : 'advertise'}.${name}`, ip, listensOn: hostOf(listen[name]) }
  })
}

function addressesOf(interfaces: Interfaces): Set<string | null> {
  return new Set(Object.values(interfaces).flatMap((all = []) => all.map(({ address }) => canonical(address))))
}

/** Null for a name. */
function canonical(host: string): string | null {
  return parseIp(host)?.toString() ?? null
}

/** Null if it is missing or damaged. That can only hide a lost address, so it does not stop the node. */
async function readRecord({ config, files }: OwnAddressesOptions): Promise<string[] | null> {
  try {
    const ips: unknown = JSON.parse((await files.readFile(path.join(config.node.dataDir, fileName))).toString())
    return Array.isArray(ips) ? ips.filter((ip) => typeof ip === 'string') : null
  } catch {
    return null
  }
}
