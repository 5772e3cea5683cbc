/**
 * The steps of `quorate create`. The node's configuration file is written under a temporary name and renamed last, and
 * no node can start without it. So whatever an interrupted attempt has left was never in use, and the next attempt
 * moves it aside.
 */
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, renameSync, rmSync } from 'node:fs'
import path from 'node:path'
import { parse } from 'yaml'
import { clusterCertificateFile } from '../../../config/cluster-certificate.ts'
import { loadConfigObject } from '../../../config/load.ts'
import { originFile, originText } from '../../../config/origin.ts'
import { asideName, moveAside } from '../../../features/cluster/backup/move-aside.ts'
import { writeCertificate } from '../../../features/cluster/enrolment/certificate-renewal.ts'
import { authorityNames, newClusterAuthority } from '../../../features/cluster/enrolment/cluster-authority.ts'
import { nodeFileText, type NodeFile } from '../../../features/cluster/enrolment/node-file.ts'
import { namesIn } from '../../../features/cluster/membership/joining/data-dir.ts'
import { writeMembership } from '../../../features/cluster/membership/joining/membership-file.ts'
import { tokenCreate } from '../../../features/cluster/membership/operations.ts'
import { certificateNames } from '../../../features/security/tls/node-addresses.ts'
import type { NodeId } from '../../../model/ids.ts'
import { describeError } from '../../../model/operating-error.ts'
import type { foundCluster } from '../../../node/found-cluster.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { realFiles, syncFolder } from '../../../std/os/files.ts'
import type { CommandContext } from '../../command.ts'
import { asOwner } from '../../offline/owner.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { callOnce } from '../../saved-keys.ts'
import { saveAdminLogin, type AdminLogin } from './admin-login.ts'
import { pendingKeyName } from './earlier-node.ts'
import { checkClock, hasOnlyIpv6, holdPorts, ownHost } from './machine-checks.ts'
import { withMachineKey } from './machine-key.ts'
import { localUrlOf, startCommand, urlOf } from './new-node.ts'
import { inheritedSecret, refuseContradictions } from './node-environment.ts'
import { pendingFileOf, writePrivateFile, type Place } from './place.ts'
import { checkServicePort } from './service.ts'
import { badUsage } from './setup-options.ts'
import { adminSelf } from '../../machine-login.ts'

export type CreateRequest = {
  readonly place: Place
  readonly clusterName: string
  /** Null chooses this machine's only address. */
  readonly host: string | null
  readonly port: number
  readonly aliases: readonly string[]
  readonly allowPaths: readonly string[]
}

export type Created = { readonly node: NodeFile; readonly link: string; readonly secretFile: string }

export const invitedNodes = 2
const firstId = 'n1' as NodeId
const stagingFolder = 'creating'

export async function createCluster(context: CommandContext, request: CreateRequest): Promise<Created> {
  const { terminal } = context
  const { place, clusterName, port, aliases } = request
  const { configFile, owners } = place
  const secretFile = path.join(place.dir, 'secret')
  const pendingFile = pendingFileOf(place)

  // 1. Refuse whatever can be refused, before anything is written.
  if (place.isService) checkServicePort(port)
  refuseExistingFile(terminal, place)
  const wasInterrupted = existsSync(pendingFile)
  if (!wasInterrupted) await refuseOldData(place, secretFile)
  const host = request.host ?? ownHost()
  checkClock(Date.now())
  refuseContradictions(terminal, place, { id: firstId, clusterName })
  const givenSecret = inheritedSecret(terminal, place)
  const isIpv6 = await hasOnlyIpv6(host)
  await asOwner(owners.dataDir, () => holdPorts(host, port, isIpv6).then((release) => release()))

  // 2. Form the cluster in a staging folder.
  say(terminal, `creating cluster "${clusterName}" at ${host}`)
  if (givenSecret !== null) say(terminal, 'using the cluster secret from the environment')
  const key = randomBytes(32).toString('hex')
  const secret = givenSecret ?? randomBytes(32).toString('hex')
  const node: NodeFile = {
    clusterName,
    id: firstId,
    host,
    isIpv6,
    port,
    dataDir: place.dataDir,
    peers: [],
    labels: {},
    mayVote: true,
    privatePaths: [secretFile],
    settings: firstSettings(key, request),
  }
  const { foundCluster: run } = await import('../../../node/found-cluster.ts')
  const { ca, link } = await asOwner(owners.dataDir, () => stageCluster(context, node, { aliases, secret, key, run }))

  // 3. Put the data and the secret in place. The pending file tells the next attempt whose they are.
  await asOwner(owners.dir, async () => {
    writePrivateFile(pendingFile, nodeFileText(node))
    await syncFolder(realFiles, place.dir)
  })
  await asOwner(owners.dataDir, () => placeStagedData(place.dataDir))
  await asOwner(owners.dir, () => writePrivateFile(secretFile, `${secret}\n`))

  // 4. Save the admin's login, without which nobody could manage the cluster.
  const logins = await keepLogin(terminal, { url: urlOf(node), ca, key })
  // Only a service runs as another user. Otherwise a sandbox that is given the home directory could read the admin's key.
  const privatePaths = [secretFile, ...(place.isService ? [] : logins.map((file) => path.resolve(path.dirname(file))))]

  // 5. Give the node its file.
  const complete = await withMachineKey(place, { ...node, privatePaths })
  await asOwner(owners.dir, async () => {
    writePrivateFile(originFile(configFile), originText(firstId))
    writePrivateFile(pendingFile, nodeFileText(complete))
    renameSync(pendingFile, configFile)
    await syncFolder(realFiles, place.dir)
  })
  say(terminal, `wrote ${configFile}`)
  return { node, link, secretFile }
}

function refuseExistingFile(terminal: Terminal, place: Place): void {
  if (!existsSync(place.configFile)) return
  throw badUsage(
    `${place.configFile} exists, so this machine already has a node; start it with "${startCommand(terminal, place)}", and get a link for more machines with "${adminSelf(terminal, place.isService)} token create"; for a separate cluster, choose another directory`,
  )
}

async function refuseOldData({ dataDir }: Place, secretFile: string): Promise<void> {
  // A `join` that was refused leaves its key, which belongs to no node.
  const names = (await namesIn(realFiles, dataDir)).filter((name) => ![stagingFolder, pendingKeyName].includes(name))
  const [found] = [...names.map((name) => path.join(dataDir, name)), ...(existsSync(secretFile) ? [secretFile] : [])]
  if (found !== undefined)
    throw badUsage(`${found} may belong to an earlier node; move it away, or choose another directory`)
}

function firstSettings(key: string, { aliases, allowPaths }: CreateRequest): NodeFile['settings'] {
  return {
    ...(aliases.length > 0 && {
      http: { allowedHosts: aliases.map((each) => (each.includes(':') ? `[${each}]` : each)) },
    }),
    // A private cluster may be unable to fetch a client's metadata document.
    auth: {
      apiKeys: [{ name: 'admin', sha256: sha256Hex(key), roles: ['admin'] }],
      authorizationServer: { clientDocuments: false },
    },
    registry: { allowCommands: 'sandboxed', ...(allowPaths.length > 0 && { allowPaths }) },
  }
}

type Staging = Readonly<Record<'secret' | 'key', string>> & {
  readonly aliases: readonly string[]
  readonly run: typeof foundCluster
}

async function stageCluster(
  { terminal, version }: CommandContext,
  node: NodeFile,
  { aliases, secret, key, run }: Staging,
): Promise<{ readonly ca: string; readonly link: string }> {
  const { host, dataDir, clusterName } = node
  const staging = path.join(dataDir, stagingFolder)
  rmSync(staging, { recursive: true, force: true })
  const names = authorityNames(host, aliases)
  const authority = await newClusterAuthority(names, Date.now())
  const own = await authority.issue(firstId, certificateNames(host, aliases))
  await writeCertificate(realFiles, clusterCertificateFile(staging), { chain: own.cert + authority.cert, key: own.key })
  const { config } = loadConfigObject({
    ...parse(nodeFileText({ ...node, dataDir: staging })),
    cluster: { name: clusterName, secret, bootstrapExpect: 1 },
    log: { level: 'error' },
  })
  const founding = { version, authority, names, signal: terminal.interrupted }
  const { clusterId, link = '' } = await run(config, founding, async (formed) => {
    const to = { urls: [localUrlOf(node)], ca: authority.cert, apiKey: key }
    const { result } = await callOnce(terminal, to, tokenCreate, { uses: invitedNodes, note: 'from quorate create' })
    return { clusterId: formed, link: result.link }
  })
  await writeMembership(realFiles, staging, { node: firstId, joined: { clusterId, clusterName, secret, peers: [] } })
  return { ca: authority.cert, link }
}

async function placeStagedData(dataDir: string): Promise<void> {
  const staging = path.join(dataDir, stagingFolder)
  const hasLeftovers = (await namesIn(realFiles, dataDir)).some((name) => name !== stagingFolder)
  if (hasLeftovers) await moveAside(dataDir, asideName('create', Date.now()), [stagingFolder])
  for (const name of readdirSync(staging)) renameSync(path.join(staging, name), path.join(dataDir, name))
  rmSync(staging, { recursive: true })
  await syncFolder(realFiles, dataDir)
}

/** Returns the files that have the login. The cluster has only the key's hash, so a key that cannot be saved is shown. */
async function keepLogin(terminal: Terminal, login: AdminLogin): Promise<string[]> {
  try {
    const files = await saveAdminLogin(terminal, login)
    say(terminal, `you are signed in as the admin; the key is in ${files.join(' and ')}`)
    return files
  } catch (error) {
    warn(terminal, `the admin's login was not saved: ${describeError(error)}`)
    say(terminal, `keep this admin key, which is not shown again: ${login.key}`)
    return []
  }
}
