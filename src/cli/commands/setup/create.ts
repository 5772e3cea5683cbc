/**
 * `quorate create`: makes this machine the first node of a secure cluster, and prints the link with which others join.
 *
 * The cluster is formed in a staging folder, and the node's file is written last. So an attempt that fails leaves nothing
 * that stops the next one.
 */
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, renameSync, rmSync } from 'node:fs'
import path from 'node:path'
import type { Command } from 'commander'
import { parse } from 'yaml'
import { clusterCertificateFile } from '../../../config/cluster-certificate.ts'
import { loadConfigObject } from '../../../config/load.ts'
import { writeCertificate } from '../../../features/cluster/enrolment/certificate-renewal.ts'
import { authorityNames, newClusterAuthority } from '../../../features/cluster/enrolment/cluster-authority.ts'
import { nodeFileText, type NodeFile } from '../../../features/cluster/enrolment/node-file.ts'
import { namesIn } from '../../../features/cluster/membership/data-dir.ts'
import { writeMembership } from '../../../features/cluster/membership/membership-file.ts'
import { tokenCreate } from '../../../features/cluster/membership/operations.ts'
import { certificateNames } from '../../../features/security/tls/node-addresses.ts'
import { isLoopbackHost } from '../../../model/addresses.ts'
import type { NodeId } from '../../../model/ids.ts'
import { describeError } from '../../../model/operating-error.ts'
import { realFiles, syncFolder } from '../../../std/os/files.ts'
import { sha256Hex } from '../../../std/hash.ts'
import type { CommandContext } from '../../command.ts'
import type { ExitCode } from '../../exit-codes.ts'
import { withExamples } from '../../help/examples.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { callOnce } from '../../saved-keys.ts'
import { allowedPaths, allowPathOption } from '../servers/allow-path.ts'
import { saveAdminLogin, type AdminLogin } from './admin-login.ts'
import { checkClock, hasOnlyIpv6, holdPorts, ownHost } from './machine-checks.ts'
import {
  dirHelp,
  launch,
  localUrlOf,
  placeOf,
  portOption,
  redundancyText,
  serviceOption,
  startCommand,
  urlOf,
  writePrivateFile,
  type Place,
} from './new-node.ts'
import { inheritedSecret, refuseContradictions } from './node-environment.ts'
import { checkServicePort } from './service.ts'
import { badUsage, checkedClusterName, firstPort, hostList, oneHost, usualPort } from './setup-options.ts'
import type { StartNode } from './start.ts'

type Options = Readonly<
  Partial<Record<'host' | 'aliases' | 'port', string>> & { name: string; allowPath?: string[]; service?: boolean }
>

const firstId = 'n1' as NodeId
const stagingFolder = 'creating'
const invitedNodes = 2

export function addCreate(program: Command, context: CommandContext, startNode: StartNode): void {
  const command = program
    .command('create')
    .description('make this machine the first node of a new cluster, and print a link for the others')
    .argument('[dir]', dirHelp)
    .option('--host <host>', 'name or IP address at which others reach this machine (default: its only address)')
    .option('--aliases <host,...>', "further names that clients use, such as a load balancer's")
    .option('--name <name>', 'cluster name', 'quorate')
    .addOption(portOption())
    .addOption(allowPathOption())
    .addOption(serviceOption())
    .action((dir: string | undefined, options: Options) => context.run(() => create(context, startNode, dir, options)))
  withExamples(command, 'create --service # As root', 'create --host 10.0.0.1 --aliases mcp.example.org')
}

async function create(
  context: CommandContext,
  startNode: StartNode,
  dir: string | undefined,
  options: Options,
): Promise<ExitCode> {
  const { terminal } = context
  const aliases = options.aliases === undefined ? [] : hostList('--aliases', options.aliases)
  const clusterName = checkedClusterName(options.name)
  const port = options.port === undefined ? usualPort : firstPort(options.port)
  const place = placeOf(terminal, dir, options.service === true)
  if (place.isService) checkServicePort(port)
  await refuseExistingNode(terminal, place)
  const host = options.host === undefined ? ownHost() : oneHost(options.host)
  checkClock(Date.now())
  refuseContradictions(terminal, place, { id: firstId, clusterName })
  const givenSecret = inheritedSecret(terminal, place)
  const isIpv6 = await hasOnlyIpv6(host)
  await holdPorts(host, port, isIpv6).then((release) => release())

  say(terminal, `creating cluster "${clusterName}" at ${host}`)
  if (givenSecret !== null) say(terminal, 'using the cluster secret from the environment')
  const key = randomBytes(32).toString('hex')
  const secretFile = path.join(place.dir, 'secret')
  const file: NodeFile = {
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
    settings: firstSettings(key, aliases, allowedPaths(options.allowPath)),
  }
  const secret = givenSecret ?? randomBytes(32).toString('hex')
  const { ca, link } = await found(context, file, { aliases, secret, key })
  writePrivateFile(secretFile, `${secret}\n`)
  writePrivateFile(place.configFile, nodeFileText(file))
  say(terminal, `wrote ${place.configFile}`)
  const logins = await keepLogin(terminal, { url: urlOf(file), ca, key })
  // Only a service runs as another user. Otherwise a sandbox that is given the home directory could read the admin's key.
  if (!place.isService) {
    const privatePaths = [secretFile, ...logins.map((login) => path.resolve(path.dirname(login)))]
    writePrivateFile(place.configFile, nodeFileText({ ...file, privatePaths }))
  }
  const sayNext = (): void => sayHowToGrow(terminal, { place, host, link, secretFile })
  return launch(context, startNode, { place, node: file, sayNext })
}

async function refuseExistingNode(terminal: Terminal, place: Place): Promise<void> {
  const { dir, configFile, dataDir } = place
  if (existsSync(configFile))
    throw badUsage(
      `${configFile} exists, so this machine already has a node; start it with "${startCommand(terminal, place)}", and get a link for more machines with "${terminal.self} token create"; for a separate cluster, choose another directory`,
    )
  const [found] = [
    ...(await namesIn(realFiles, dataDir))
      .filter((name) => name !== stagingFolder)
      .map((name) => path.join(dataDir, name)),
    ...[path.join(dir, 'secret')].filter((file) => existsSync(file)),
  ]
  if (found !== undefined)
    throw badUsage(`${found} may belong to an earlier node; move it away, or choose another directory`)
}

function firstSettings(key: string, aliases: readonly string[], allowPaths: readonly string[]): NodeFile['settings'] {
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

/** Leaves the data of a formed cluster in the node's data directory. */
async function found(
  { terminal, version }: CommandContext,
  file: NodeFile,
  { aliases, secret, key }: { readonly aliases: readonly string[]; readonly secret: string; readonly key: string },
): Promise<{ readonly ca: string; readonly link: string }> {
  const { host, dataDir, clusterName } = file
  const staging = path.join(dataDir, stagingFolder)
  rmSync(staging, { recursive: true, force: true })
  const names = authorityNames(host, aliases)
  const authority = await newClusterAuthority(names, Date.now())
  const own = await authority.issue(firstId, certificateNames(host, aliases))
  await writeCertificate(realFiles, clusterCertificateFile(staging), { chain: own.cert + authority.cert, key: own.key })
  const { config } = loadConfigObject({
    ...parse(nodeFileText({ ...file, dataDir: staging })),
    cluster: { name: clusterName, secret, bootstrapExpect: 1 },
    log: { level: 'error' },
  })
  const { foundCluster } = await import('../../../node/found-cluster.ts')
  const founding = { version, authority, names, signal: terminal.interrupted }
  const { clusterId, link = '' } = await foundCluster(config, founding, async (formed) => {
    const to = {
      urls: [localUrlOf(file)],
      ca: authority.cert,
      apiKey: key,
    }
    const { result } = await callOnce(terminal, to, tokenCreate, { uses: invitedNodes, note: 'from quorate create' })
    return { clusterId: formed, link: result.link }
  })
  await writeMembership(realFiles, staging, { node: firstId, joined: { clusterId, clusterName, secret, peers: [] } })
  for (const name of readdirSync(staging)) renameSync(path.join(staging, name), path.join(dataDir, name))
  rmSync(staging, { recursive: true })
  await syncFolder(realFiles, dataDir)
  return { ca: authority.cert, link }
}

/** The cluster has only the key's hash, so a key that cannot be saved is shown. */
/** Returns the files that have the login. */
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

function sayHowToGrow(
  terminal: Terminal,
  {
    place,
    host,
    link,
    secretFile,
  }: { readonly place: Place } & Readonly<Record<'host' | 'link' | 'secretFile', string>>,
): void {
  const { self } = terminal
  const join = `join ${shellWord(link)}`
  say(terminal, `${redundancyText(1)}\n\nrun this on each of them within an hour:`)
  terminal.stdout.write(place.isService ? `sudo quorate ${join} --service\n` : `quorate ${join}\n`)
  if (isLoopbackHost(host))
    say(terminal, 'the cluster listens on loopback, so run it here, each time with another directory and --port')
  say(
    terminal,
    [
      `\nthe link admits ${invitedNodes} machines, and gives each the whole cluster, so keep it secret; for a new one: ${self} token create`,
      `a backup can be restored only with the cluster secret; keep a copy of ${secretFile} away from these machines`,
      `to manage the cluster from your own computer: ${self} invite NAME --role admin`,
      `to check it: ${self} status`,
    ].join('\n'),
  )
}
