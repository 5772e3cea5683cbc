/** Where this machine's service listens, and which certificate it shows, according to the node's file. */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { hasClusterCertificate } from '../../config/cluster-certificate.ts'
import { configBytesMax } from '../../config/files.ts'
import { readNodeKeys, type NodeKeys } from '../../config/needed-keys.ts'
import { certificatesIn, rootOf } from '../../features/security/invitations/certificates.ts'
import { formatAddress, isWildcardHost, parseAddress } from '../../model/addresses.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { trustedCa } from '../cluster-address.ts'
import { machineKeyFile } from '../machine-login.ts'
import type { MachineLogin, Terminal } from '../printers/terminal.ts'
import type { SavedLogin } from '../saved-logins.ts'
import { readInput } from './input.ts'
import { environmentFor, readNodeFile, serviceFile, servicePlace } from './stopped-node.ts'

/** Undefined if the machine has no service, or if `url` names anything but its node. The key must go nowhere else. */
export async function readMachineLogin(
  env: Terminal['env'],
  url: string | undefined,
): Promise<MachineLogin | undefined> {
  if (!existsSync(serviceFile)) return undefined
  try {
    const keys = readNodeKeys(await readNodeFile(serviceFile), {
      env: await environmentFor(serviceFile, {}),
      flags: [{ key: 'node.dataDir', flag: '--data-dir', value: servicePlace.dataDir }],
      needs: ['listen.http'],
    })
    const urls = urlsOfService(keys)
    const chosen = url === undefined ? urls[0] : urls.find((each) => each === url.replace(/\/$/, ''))
    if (chosen === undefined) return undefined
    const { certFile } = keys.tls
    const root = certFile === null ? null : rootOf((await readInput(certFile, configBytesMax)).toString())
    return { url: chosen, ca: root ?? trustedCa(env), key: (await readFile(machineKeyFile, 'utf8')).trim() }
  } catch (cause) {
    // A command for another node must not depend on this machine's files.
    if (url !== undefined) return undefined
    throw new OperatingError(
      'bad-config',
      `cannot find this machine's node; correct ${serviceFile}, or choose a node with --url`,
      { cause },
    )
  }
}

/**
 * Whether a saved login is for this machine's node, does not trust that node's CA, and works on no other node. That happens
 * to root's login from `create` after a restore, and when somebody else replaces the CA. If another node still fits the
 * login, it is this machine's node that has missed a new CA.
 */
export async function isLockedOut(terminal: Terminal, { urls, caFile }: SavedLogin): Promise<boolean> {
  if (caFile === undefined) return false
  // The command itself reports a file that is missing or damaged.
  const ca = await readFile(caFile, 'utf8').catch(() => '')
  const trusted = await Promise.resolve(ca)
    .then(certificatesIn)
    .catch(() => [])
  if (trusted.length === 0) return false
  for (const url of urls) {
    const [root] = certificatesIn((await readMachineLogin({}, url))?.ca ?? '')
    if (root === undefined) continue
    if (trusted.some(({ publicKey }) => root.verify(publicKey))) return false
    const others = urls.filter((each) => each !== url)
    const { answers } = await import('../sign-in-destination.ts')
    return others.length === 0 || !(await answers(terminal, { urls: others, ca }))
  }
  return false
}

/** The best comes first. Only a certificate from the cluster's CA is valid on loopback. */
export function urlsOfService(keys: Pick<NodeKeys, 'node' | 'listen' | 'advertise' | 'tls'>): string[] {
  const { listen, advertise, tls } = keys
  const bound = parseAddress(listen.http)
  if (bound === undefined) return []
  const local = formatAddress(isWildcardHost(bound.host) ? { ...bound, host: '127.0.0.1' } : bound)
  const advertised = advertise.http ?? local
  const addresses = tls.certFile === null || hasClusterCertificate(keys) ? [local, advertised] : [advertised, local]
  return addresses.map((address) => `${tls.certFile === null ? 'http' : 'https'}://${address}`)
}
