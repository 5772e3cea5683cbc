/**
 * `quorate join`: makes this machine an equal node of the cluster that a link names.
 *
 * Until the cluster has admitted it, the machine stores only a new private key, by which the cluster recognizes a second
 * attempt. Then it moves old data aside, and writes the certificate, its file, and last the cluster secret. So the same
 * command can always be repeated.
 */
import { createPublicKey, generateKeyPairSync } from 'node:crypto'
import { existsSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { isIP } from 'node:net'
import path from 'node:path'
import type { Command } from 'commander'
import { clusterCertificateFile, hasClusterCertificate } from '../../../config/cluster-certificate.ts'
import { loadConfig, type LoadedConfig } from '../../../config/load.ts'
import { asideName, asidePrefix, moveAside, outlastingNames } from '../../../features/cluster/backup/move-aside.ts'
import { writeCertificate } from '../../../features/cluster/enrolment/certificate-renewal.ts'
import { isOfSameCluster, nodeFileText } from '../../../features/cluster/enrolment/node-file.ts'
import { namesIn } from '../../../features/cluster/membership/data-dir.ts'
import { idIfOutdated, readMembership, writeMembership } from '../../../features/cluster/membership/membership-file.ts'
import { parseAddress, type Address } from '../../../model/addresses.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { Enrolment } from '../../../model/cluster/join.ts'
import { realFiles } from '../../../std/os/files.ts'
import type { CommandContext } from '../../command.ts'
import type { ExitCode } from '../../exit-codes.ts'
import { withExamples } from '../../help/examples.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { askToJoin, reachCluster, readLink, type Link } from './join-request.ts'
import { hasOnlyIpv6, holdPorts } from './machine-checks.ts'
import {
  dirHelp,
  launch,
  placeOf,
  portOption,
  redundancyText,
  serviceOption,
  startCommand,
  writePrivateFile,
  type Place,
} from './new-node.ts'
import { inheritedSecret, refuseContradictions } from './node-environment.ts'
import { checkServicePort } from './service.ts'
import { badUsage, checkedLabels, checkedNodeId, firstPort, oneHost, usualPort } from './setup-options.ts'
import type { StartNode } from './start.ts'

type Options = Readonly<
  Partial<Record<'host' | 'port' | 'nodeId', string>> & {
    label?: string[]
    vote: boolean
    replace?: boolean
    service?: boolean
  }
>

const pendingKeyName = 'joining.key'

export function addJoin(program: Command, context: CommandContext, startNode: StartNode): void {
  const command = program
    .command('join')
    .description('make this machine a node of the cluster that a link names')
    .argument('[link]', 'from "create" or "token create"; - reads it from stdin')
    .argument('[dir]', dirHelp)
    .option(
      '--host <host>',
      'name or IP address of this machine (default: the address from which it reaches the cluster)',
    )
    .addOption(portOption())
    .option('--node-id <id>', 'permanent id of this node (default: the next of n1, n2, ...)')
    .option('--label <name=value>', 'label for placement (repeatable)', (text, all?: string[]) => [
      ...(all ?? []),
      text,
    ])
    .option('--no-vote', 'never become a Raft voter, as on a laptop')
    .option('--replace', 'move the data of an earlier node aside, once the cluster has admitted this machine')
    .addOption(serviceOption())
    .action((link: string | undefined, dir: string | undefined, options: Options) =>
      context.run(() => join(context, startNode, { text: link, dir }, options)),
    )
  withExamples(command, 'join LINK --service # As root', 'join LINK --no-vote # On a laptop')
}

async function join(
  context: CommandContext,
  startNode: StartNode,
  { text, dir }: { readonly text: string | undefined; readonly dir: string | undefined },
  options: Options,
): Promise<ExitCode> {
  const { terminal } = context
  const link = await readLink(terminal, text)
  const labels = checkedLabels(options.label ?? [])
  const id = wantedId(link, options.nodeId)
  const chosen = { host: options.host && oneHost(options.host), port: options.port && firstPort(options.port) }
  const place = placeOf(terminal, dir, options.service === true)
  refuseContradictions(terminal, place, { id, clusterName: null })
  const givenSecret = inheritedSecret(terminal, place)
  const earlier = earlierFile(terminal, place)
  const earlierAddress = earlier && addressOf(earlier)
  if (earlierAddress && (await hasJoined(place, link))) {
    refuseChanges(terminal, place, earlier, { ...chosen, id, labels, vote: options.vote })
    return startAgain(context, startNode, place, earlier)
  }
  const oldData = await oldDataIn(place)
  if (options.replace !== true)
    refuseOldNode(place, { hasData: oldData.length > 0, isForeign: earlier === null && existsSync(place.configFile) })
  // Free ports do not show that the old node has stopped, because --port may name others.
  if (oldData.length > 0) await refuseRunningNode(place)

  const address = await reachCluster(link)
  // A name outlasts a change of address.
  const earlierName = earlierAddress && isIP(earlierAddress.host) === 0 ? earlierAddress.host : ''
  const host = chosen.host || earlierName || address
  const port = chosen.port || earlierAddress?.port || usualPort
  const mayVote = options.vote && earlier?.config.node.voter !== false
  if (place.isService) checkServicePort(port)
  const isIpv6 = await hasOnlyIpv6(host)
  const release = await holdPorts(host, port, isIpv6)
  const key = pendingKey(place)
  const publicKey = createPublicKey(key).export({ type: 'spki', format: 'der' })
  const formerId = earlier?.config.node.id ?? null
  const request = { publicKey, host, address, ports: mayVote ? [port + 1, port + 2] : [], id, formerId }
  let answer: Awaited<ReturnType<typeof askToJoin>>
  try {
    answer = await askToJoin(context, link, request)
  } finally {
    await release()
  }
  const { enrolment, ...joined } = answer
  say(terminal, `cluster "${joined.clusterName}" has admitted this machine as ${enrolment.node}`)
  warnOfDifferences(terminal, enrolment, { host, formerId, configFile: place.configFile })

  const aside = asideName('join', Date.now())
  if (oldData.length > 0) {
    await moveAside(place.dataDir, aside, [...outlastingNames, pendingKeyName])
    say(terminal, `moved the old data to ${path.join(place.dataDir, aside)}; delete it when you no longer need it`)
  }
  const isKept = earlier !== null && isOfSameCluster(earlier.written, enrolment.settings)
  if (!isKept && existsSync(place.configFile)) {
    renameSync(place.configFile, `${place.configFile}.${aside}`)
    say(terminal, `moved the old configuration to ${place.configFile}.${aside}`)
  }
  await writeCertificate(realFiles, clusterCertificateFile(place.dataDir), { chain: enrolment.certificate, key })
  const { node, settings } = enrolment
  const file = {
    ...joined,
    id: node,
    host: enrolment.host,
    isIpv6: enrolment.host === host ? isIpv6 : await hasOnlyIpv6(enrolment.host),
    port,
    dataDir: place.dataDir,
    labels,
    mayVote,
    privatePaths: [],
    settings,
  }
  writePrivateFile(place.configFile, nodeFileText(file, isKept ? readFileSync(place.configFile, 'utf8') : null))
  const outdatedSecretId = idIfOutdated(isKept ? earlier.config.cluster.secret : givenSecret, joined)
  await writeMembership(realFiles, place.dataDir, { node, joined, tokenId: link.token.id, outdatedSecretId })
  rmSync(path.join(place.dataDir, pendingKeyName))
  say(terminal, `wrote ${place.configFile}`)
  const sayNext = (): void => {
    // A cluster that had three machines before this one has nothing to wait for.
    if (enrolment.possibleVoters < 3) say(terminal, redundancyText(enrolment.possibleVoters + Number(mayVote)))
    say(terminal, `next: run "${terminal.self} status" where you are signed in, such as on the first machine`)
  }
  return launch(context, startNode, { place, node: file, sayNext })
}

function wantedId({ replaces }: Link, given: string | undefined): NodeId | null {
  if (given === undefined) return replaces
  if (replaces !== null && given !== replaces)
    throw badUsage(`the link is for a machine that replaces ${replaces}; omit --node-id`)
  return checkedNodeId(given)
}

/** The file that `create` or `join` has written here before. Null if there is none, or if it is another kind of file. */
function earlierFile({ env }: Terminal, { configFile, dataDir }: Place): LoadedConfig | null {
  if (!existsSync(configFile)) return null
  const loaded = loadConfig({ file: configFile, env, needsSecret: false })
  return hasClusterCertificate(loaded.config) && path.resolve(loaded.config.node.dataDir) === dataDir ? loaded : null
}

function addressOf({ config: { advertise, listen } }: LoadedConfig): Address | undefined {
  return parseAddress(advertise.http ?? listen.http)
}

/** The check loads LevelDB, which the list of commands must not need. */
async function refuseRunningNode({ dataDir }: Place): Promise<void> {
  const { keepNodeStopped } = await import('../../../features/cluster/backup/replace.ts')
  const release = await keepNodeStopped(dataDir)
  await release()
}

/** An earlier attempt with this link has written everything, and only the start remains. */
async function hasJoined({ dataDir }: Place, { token }: Link): Promise<boolean> {
  return (await readMembership(realFiles, dataDir).catch(() => null))?.tokenId === token.id
}

type Wanted = {
  readonly host: string | undefined
  readonly port: number | '' | undefined
  readonly id: NodeId | null
  readonly labels: Readonly<Record<string, string>>
  readonly vote: boolean
}

/** A repeated `join` only starts the node, so it must not accept flags that the node's file contradicts. */
function refuseChanges(terminal: Terminal, place: Place, earlier: LoadedConfig, wanted: Wanted): void {
  const { node } = earlier.config
  const { host, port } = addressOf(earlier) ?? {}
  const joined = `this machine has already joined as ${node.id}`
  // The cluster replaces a name that it cannot certify with an address, so only an address can be compared.
  const hasOtherHost = isIP(wanted.host ?? '') !== 0 && wanted.host !== host
  if (hasOtherHost || (wanted.port || port) !== port || (wanted.id ?? node.id) !== node.id)
    throw badUsage(
      `${joined}, at ${host} and port ${port}; for another address or id, stop the node, and join with a new link and --replace`,
    )
  const edits = Object.entries(wanted.labels)
    .filter(([name, value]) => node.labels[name] !== value)
    .map(([name, value]) => `node.labels.${name}: ${JSON.stringify(value)}`)
  if (!wanted.vote && node.voter) edits.push('node.voter: false')
  if (edits.length > 0)
    throw badUsage(
      `${joined}; stop the node, set ${edits.join(' and ')} in ${place.configFile}, and run: ${startCommand(terminal, place)}`,
    )
}

function startAgain(
  context: CommandContext,
  startNode: StartNode,
  place: Place,
  earlier: LoadedConfig,
): Promise<ExitCode> {
  const { host = '', port = usualPort } = addressOf(earlier) ?? {}
  const id = earlier.config.node.id ?? ''
  say(context.terminal, `this machine has already joined as ${id}`)
  return launch(context, startNode, { place, node: { id, host, port }, sayNext: () => undefined })
}

async function oldDataIn({ dataDir }: Place): Promise<string[]> {
  const isOwn = (name: string): boolean =>
    outlastingNames.includes(name) || name.startsWith(pendingKeyName) || name.startsWith(asidePrefix)
  return (await namesIn(realFiles, dataDir)).filter((name) => !isOwn(name))
}

function refuseOldNode(
  { configFile, dataDir }: Place,
  { hasData, isForeign }: Readonly<Record<'hasData' | 'isForeign', boolean>>,
): void {
  if (!hasData && !isForeign) return
  throw badUsage(
    `${hasData ? `${dataDir} holds the data` : `${configFile} is the file`} of an earlier node; a member that has its data only needs to be started; to join anew, stop that node and add --replace, which moves its files aside`,
  )
}

function pendingKey({ dataDir }: Place): string {
  const file = path.join(dataDir, pendingKeyName)
  if (!existsSync(file)) {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    writePrivateFile(file, privateKey.export({ type: 'pkcs8', format: 'pem' }).toString())
  }
  return readFileSync(file, 'utf8')
}

function warnOfDifferences(
  terminal: Terminal,
  { node, host, closedPorts }: Enrolment,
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
  if (closedPorts.length > 0)
    warn(
      terminal,
      `the cluster cannot connect to ${host} on port ${closedPorts.join(' and ')}; open it in the firewall; if this machine can only dial out, it still serves, but should not vote: set node.voter: false in ${asked.configFile}, and restart the node`,
    )
}
