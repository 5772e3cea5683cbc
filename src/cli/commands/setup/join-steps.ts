/**
 * The steps of `quorate join`. Until the cluster has admitted it, the machine stores only a new private key, by which the
 * cluster recognizes a second attempt. The cluster secret is written last. So the same command can always be repeated.
 */
import { createPublicKey, generateKeyPairSync } from 'node:crypto'
import { existsSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { isIP } from 'node:net'
import path from 'node:path'
import { clusterCertificateFile, hasClusterCertificate } from '../../../config/cluster-certificate.ts'
import { certainProblems, configuredSecret } from '../../../config/needed-keys.ts'
import { originFile, originText } from '../../../config/origin.ts'
import { asideName, moveAside, outlastingNames } from '../../../features/cluster/backup/move-aside.ts'
import { writeCertificate } from '../../../features/cluster/enrolment/certificate-renewal.ts'
import { isOfSameCluster, nodeFileText, type NodeFile } from '../../../features/cluster/enrolment/node-file.ts'
import { idIfOutdated, writeMembership } from '../../../features/cluster/membership/joining/membership-file.ts'
import type { Enrolment } from '../../../model/cluster/join.ts'
import { comesFromElsewhere, howToAdvertise } from '../../../model/cluster/source-address.ts'
import type { NodeId } from '../../../model/ids.ts'
import { realFiles } from '../../../std/os/files.ts'
import type { CommandContext } from '../../command.ts'
import { asOwner } from '../../offline/owner.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import {
  findEarlierNode,
  pendingKeyName,
  refuseChanges,
  refuseEarlierNode,
  refuseRunningNode,
  type EarlierFile,
  type Wanted,
} from './earlier-node.ts'
import { askToJoin, reachCluster, type Link } from './join-request.ts'
import { hasOnlyIpv6, holdPorts, refuseOtherNodeAt } from './machine-checks.ts'
import { withMachineKey } from './machine-key.ts'
import type { NewNode } from './new-node.ts'
import { inheritedSecret, refuseContradictions } from './node-environment.ts'
import { pendingFileOf, writePrivateFile, type Place } from './place.ts'
import { checkServicePort } from './service.ts'
import { usualPort } from './setup-options.ts'

export type JoinRequest = Wanted & { readonly link: Link; readonly place: Place; readonly isReplacing: boolean }

export type Joined = {
  readonly node: NewNode
  /** The running members that may vote, without this one. Null if an earlier attempt had done everything. */
  readonly otherVoters: number | null
  readonly mayVote: boolean
  /** The cluster cannot connect to the node, which may keep it from voting. */
  readonly hasClosedPorts?: boolean
}

export async function joinCluster(context: CommandContext, request: JoinRequest): Promise<Joined> {
  const { terminal } = context
  const { link, place, id, labels } = request
  const { configFile, dataDir, owners } = place

  // 1. Look at what is here already.
  refuseContradictions(terminal, place, { id, clusterName: null })
  const givenSecret = inheritedSecret(terminal, place)
  const earlier = await findEarlierNode(terminal, place)
  const isRepeat = earlier.tokenId === link.token.id && earlier.problems.length === 0
  if (isRepeat && earlier.file !== null) return resume(terminal, request, earlier.file)
  if (!request.isReplacing) refuseEarlierNode(place, earlier)
  // Free ports do not show that the old node has stopped, because --port may name others.
  if (earlier.hasData) await refuseRunningNode(place)

  // 2. Choose this node's address. A name outlasts a change of the machine's IP address.
  const address = await reachCluster(link)
  const before = earlier.file?.address
  const host = request.host ?? (before && isIP(before.host) === 0 ? before.host : address)
  if (request.host === null && before && before.host !== host)
    say(
      terminal,
      `this machine reaches the cluster from ${host}, and uses that address instead of ${before.host}; to keep the earlier one, "join" needs --host ${before.host}`,
    )
  const port = request.port ?? (before?.port || usualPort)
  if (place.isService) checkServicePort(port)
  const isIpv6 = await hasOnlyIpv6(host)

  // 3. Ask the cluster, which spends the link.
  const mayVote = request.vote && earlier.file?.keys.node.voter !== false
  const formerId = earlier.file?.keys.node.id ?? null
  const release = await asOwner(owners.dataDir, () => holdPorts(host, port, isIpv6))
  let key: string
  let answer: Awaited<ReturnType<typeof askToJoin>>
  try {
    await refuseOtherNodeAt({ host, port }, address)
    key = await asOwner(owners.dataDir, () => pendingKey(dataDir))
    const publicKey = createPublicKey(key).export({ type: 'spki', format: 'der' })
    const ports = mayVote ? [port + 1, port + 2] : []
    answer = await askToJoin(context, link, { publicKey, host, address, ports, id, formerId })
  } finally {
    await release()
  }
  const { enrolment, ...joined } = answer
  say(terminal, `cluster "${joined.clusterName}" has admitted this machine as ${enrolment.node}`)
  warnOfDifferences(terminal, enrolment, { host, formerId, configFile })

  // 4. Move the old data aside, and write the certificate.
  const aside = asideName('join', Date.now())
  await asOwner(owners.dataDir, async () => {
    if (earlier.hasData) await moveAside(dataDir, aside, [...outlastingNames, pendingKeyName])
    await writeCertificate(realFiles, clusterCertificateFile(dataDir), { chain: enrolment.certificate, key })
  })
  if (earlier.hasData)
    say(terminal, `moved the old data to ${path.join(dataDir, aside)}; delete it when you no longer need it`)

  // 5. Write the node's file.
  const node = await withMachineKey(place, {
    ...joined,
    id: enrolment.node,
    host: enrolment.host,
    isIpv6: enrolment.host === host ? isIpv6 : await hasOnlyIpv6(enrolment.host),
    port,
    dataDir,
    labels,
    mayVote,
    privatePaths: [],
    settings: enrolment.settings,
  })
  const kept = earlier.file === null ? null : keptFile(terminal, configFile, earlier.file, node)
  await asOwner(owners.dir, () => {
    if (kept === null && earlier.hasFile) renameSync(configFile, `${configFile}.${aside}`)
    rmSync(pendingFileOf(place), { force: true })
    writePrivateFile(originFile(configFile), originText(node.id))
    writePrivateFile(configFile, kept?.text ?? nodeFileText(node))
  })
  if (kept === null && earlier.hasFile) say(terminal, `moved the old configuration to ${configFile}.${aside}`)

  // 6. Store the cluster secret, with which the node can start.
  await asOwner(owners.dataDir, async () => {
    const configured = kept === null ? givenSecret : await configuredSecret(kept.keys.cluster).catch(() => null)
    const outdatedSecretId = idIfOutdated(configured, joined)
    await writeMembership(realFiles, dataDir, {
      node: enrolment.node,
      joined,
      tokenId: link.token.id,
      outdatedSecretId,
    })
    rmSync(path.join(dataDir, pendingKeyName))
  })
  say(terminal, `wrote ${configFile}`)
  const hasOwnCertificate = kept !== null && hasOwnCertificateIn(kept)
  const hasClosedPorts = enrolment.closedPorts.length > 0
  return { node: { ...node, hasOwnCertificate }, otherVoters: enrolment.possibleVoters, mayVote, hasClosedPorts }
}

/** An earlier attempt with this link has written everything, and only the start remains. */
async function resume(terminal: Terminal, request: JoinRequest, file: EarlierFile): Promise<Joined> {
  const { dataDir, owners } = request.place
  refuseChanges(terminal, request.place, file, request)
  await asOwner(owners.dataDir, () => rmSync(path.join(dataDir, pendingKeyName), { force: true }))
  const { host = '', port = usualPort } = file.address ?? {}
  const { id, voter } = file.keys.node
  say(terminal, `this machine has already joined as ${id}`)
  const node = { id: id ?? '', host, port, hasOwnCertificate: hasOwnCertificateIn(file) }
  return { node, otherVoters: null, mayVote: voter }
}

/** The earlier file with this node's new keys. Null if it is of another cluster, or if no node could start from it. */
function keptFile(terminal: Terminal, file: string, earlier: EarlierFile, node: NodeFile): EarlierFile | null {
  if (!isOfSameCluster(earlier.keys.written, node.settings)) return null
  const text = textOrNull(() =>
    nodeFileText({ ...node, hasOwnCertificate: hasOwnCertificateIn(earlier) }, earlier.text),
  )
  const problems = text === null ? [`${file} has a section that is not a map`] : certainProblems({ file, text })
  for (const problem of problems) warn(terminal, problem)
  return text === null || problems.length > 0 ? null : { ...earlier, text }
}

function textOrNull(edit: () => string): string | null {
  try {
    return edit()
  } catch {
    return null
  }
}

/**
 * Whether the admin has configured another certificate than the cluster's. A path that cannot be expanded here, because
 * it uses a variable of the service, counts as such.
 */
function hasOwnCertificateIn({ keys }: EarlierFile): boolean {
  return keys.written['tls'] !== undefined && !hasClusterCertificate(keys)
}

function pendingKey(dataDir: string): string {
  const file = path.join(dataDir, pendingKeyName)
  if (!existsSync(file)) {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    writePrivateFile(file, privateKey.export({ type: 'pkcs8', format: 'pem' }))
  }
  return readFileSync(file, 'utf8')
}

function warnOfDifferences(
  terminal: Terminal,
  { node, host, closedPorts, seenFrom }: Enrolment,
  asked: { readonly host: string; readonly formerId: NodeId | null; readonly configFile: string },
): void {
  if (host !== asked.host)
    warn(
      terminal,
      `the cluster certifies only the names that "create" was given, so this node uses ${host} instead of ${asked.host}`,
    )
  if (asked.formerId !== null && asked.formerId !== node)
    warn(
      terminal,
      `this machine was ${asked.formerId} before; if that is still listed as down, run: quorate node remove ${asked.formerId}`,
    )
  if (closedPorts.length === 0) return
  const observed = `the cluster cannot connect to ${host} on port ${closedPorts.join(' and ')}`
  const advice = comesFromElsewhere(host, seenFrom)
    ? `, and this machine's request came from ${seenFrom}; if the others reach it at that address, as behind NAT, "join" needs --host ${seenFrom}; since it has joined already, ${howToAdvertise(seenFrom, asked.configFile)}; otherwise open the ports in the firewall`
    : '; open it in the firewall, and check that the other machines reach this one at that address'
  warn(
    terminal,
    `${observed}${advice}; if this machine can only dial out, it still serves, but should not vote: set node.voter: false in ${asked.configFile}, and restart the node`,
  )
}
