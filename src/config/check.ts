/** Rules that span keys, and the extra requirements of `start`. Doubtful but legal settings become warnings. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { isLoopbackHost, isWildcardHost, parseAddress } from '../model/addresses.ts'
import { labelLengthMax, labelsMax } from '../model/cluster/label-limits.ts'
import { OperatingError } from '../model/operating-error.ts'
import { ordinalOf } from '../model/cluster/pod-names.ts'
import { checkServer, markIfIncomplete } from './check-server.ts'
import { joinsByLink } from './origin.ts'
import type { Config } from './schema.ts'
import type { Source } from './source.ts'
import { checkAuth, hasAuthentication } from './sections/auth.ts'
import { checkBackup } from './sections/backup.ts'
import { checkPolicies } from './sections/policies.ts'
import { checkGroups } from './sections/groups.ts'
import { warnOfEqualPriorities } from './check-priorities.ts'

/** The secret in cluster.example.yaml. It is public, so `start` refuses it. */
export const exampleSecret = 'example-secret-that-everyone-knows-and-start-refuses'

export const missingSecret =
  'is not set; set cluster.secretFile or QUORATE_CLUSTER_SECRET (generate a secret with: openssl rand -hex 32), or join a cluster with cluster.tokenFile; "quorate create" sets up a new cluster without any of this'

export const listeners = ['http', 'peer', 'raft'] as const

/**
 * Sets `cluster.bootstrapExpect` to 1, for a single node, if neither it nor `cluster.join` is given. With only
 * `cluster.join` it stays null, and the node joins an existing cluster.
 */
export function checkConfig(config: Config, source: Source): void {
  checkCluster(config, source)
  checkListeners(config, source)
  warnOfLoopback(config, source)
  checkLabels(config, source)
  checkCapacity(config, source)
  warnOfEqualPriorities(config, source)
  if (config.mcp.planningTools && config.mcp.builtinTools === 'off')
    source.warn(['mcp', 'planningTools'], 'has no effect while mcp.builtinTools is off; set that to read or all')
  checkAuth(config.auth, source)
  checkBackup(config.backup, config.node.dataDir, source)
  checkGroups(config.groups, source)
  checkPolicies(config.policies ?? [], config.auth, source)
  const { heartbeatMs, electionTimeoutMs } = config.consensus
  if (electionTimeoutMs < 5 * heartbeatMs)
    source.reject(
      ['consensus', 'electionTimeoutMs'],
      `${electionTimeoutMs} ms is less than five heartbeats of ${heartbeatMs} ms, so a brief delay would trigger an election; expected ${5 * heartbeatMs} or more`,
    )
  const { probeIntervalMs, probeTimeoutMs } = config.gossip
  if (probeTimeoutMs >= probeIntervalMs)
    source.reject(
      ['gossip', 'probeTimeoutMs'],
      `${probeTimeoutMs} ms leaves no time for indirect probes within the probe interval of ${probeIntervalMs} ms; use about half of the interval`,
    )
  for (const [name, server] of Object.entries(config.mcpServers)) {
    checkServer(name, server, config.orchestration, source)
    markIfIncomplete(name, server, source)
  }
}

/** Labels are replicated in the member directory, which limits their size. */
function checkLabels({ node: { labels } }: Config, source: Source): void {
  const path = ['node', 'labels']
  if (labels['node'] !== undefined)
    source.reject([...path, 'node'], 'this label is reserved for the node ID; remove it, or set node.id')
  if (Object.keys(labels).length > labelsMax) source.reject(path, `at most ${labelsMax} labels are allowed`)
  for (const [name, value] of Object.entries(labels))
    if (Math.max(name.length, value.length) > labelLengthMax)
      source.reject([...path, name], `label names and values are limited to ${labelLengthMax} characters`)
}

/**
 * What `quorate start` requires beyond a valid configuration. `authenticates` is set if a program that embeds the node
 * supplies its own authentication. Throws `bad-config`.
 */
export function checkStart(config: Config, options: { insecure: boolean; authenticates?: boolean }): void {
  if (config.cluster.secret === exampleSecret)
    throw new OperatingError(
      'bad-config',
      'cluster.secret is the public example value; generate your own with: openssl rand -hex 32',
    )
  const host = parseAddress(config.listen.http)?.host ?? ''
  const missing = [
    ...(hasAuthentication(config.auth) || options.authenticates === true
      ? []
      : ['authentication (auth.apiKeys or auth.jwt)']),
    ...(config.tls.certFile === null ? ['TLS (tls.certFile and tls.keyFile)'] : []),
  ]
  if (!isLoopbackHost(host) && !options.insecure && missing.length > 0)
    throw new OperatingError(
      'bad-config',
      `listen.http is ${config.listen.http}, which other machines can reach, so it needs ${missing.join(' and ')}; generate both with "quorate init", listen on 127.0.0.1, or pass --insecure where the network itself is trusted`,
    )
}

function checkCluster(config: Config, source: Source): void {
  const { cluster, advertise, listen } = config
  if (cluster.tokenFile !== null) checkToken(config, source)
  const repeated = cluster.join.findIndex((peer, index) => cluster.join.indexOf(peer) !== index)
  if (repeated !== -1)
    source.reject(['cluster', 'join', repeated], `${cluster.join[repeated]} is listed twice; keep one`)
  if (cluster.statefulSet !== null) return checkStatefulSet(config, cluster.statefulSet, source)
  if (cluster.bootstrapExpect === null) {
    if (cluster.join.length === 0) cluster.bootstrapExpect = joinsByLink(config, source.file) ? null : 1
    else if (cluster.tokenFile === null && joinsOnlyItself(config))
      source.reject(
        ['cluster', 'join'],
        `${ownAddressText(config)}; for a single-node cluster, set cluster.bootstrapExpect: 1`,
      )
    return
  }
  const expected = cluster.bootstrapExpect
  const others = cluster.join.filter((peer) => peer !== (advertise.peer ?? listen.peer)).length
  if (expected === 1 && others === 0) cluster.join = []
  else if (expected === 1)
    source.reject(
      ['cluster', 'bootstrapExpect'],
      '1 bootstraps a single-node cluster, but cluster.join lists other nodes; set the number of initial nodes, or remove cluster.join',
    )
  else if (expected > 1 && others === 0)
    source.reject(
      ['cluster', 'bootstrapExpect'],
      `${expected} nodes form the cluster, but cluster.join names none of the others; list their peer addresses there`,
    )
  else if (expected > 1 && others < expected - 1)
    source.warnings.push(
      `cluster.join names ${others} of the ${expected - 1} other nodes that form the cluster; list all, so that any two of them find each other`,
    )
  if (expected > 1 && expected % 2 === 0)
    source.warnings.push(
      `cluster.bootstrapExpect is ${expected}: an even number of nodes survives no more failures than ${expected - 1}; 3, 5 or 7 are better`,
    )
}

function checkStatefulSet({ cluster, node }: Config, name: string, source: Source): void {
  const path = ['cluster', 'statefulSet']
  if (ordinalOf(name, node.id ?? '') === null)
    source.reject(path, `needs the name of the pod as node.id, such as ${name}-0`)
  else if (cluster.serviceAccountDir === null)
    source.reject(path, 'needs cluster.serviceAccountDir, the directory where the token of the pod is mounted')
  else if (cluster.tokenFile !== null)
    source.reject(path, 'conflicts with cluster.tokenFile; the pods join with the cluster secret')
  else if (cluster.join.length === 0)
    source.reject(path, `needs cluster.join: the peer addresses of the pods, or at least that of ${name}-0`)
}

/** A token is for an empty data directory. Beside the cluster secret, it brings back a node that has lost its own. */
function checkToken(config: Config, source: Source): void {
  const { cluster } = config
  const path = ['cluster', 'tokenFile']
  if (cluster.bootstrapExpect !== null && cluster.secret === null && cluster.secretFile === null)
    source.reject(path, 'conflicts with cluster.bootstrapExpect; a node either joins a cluster or bootstraps one')
  else if (cluster.join.length === 0)
    source.reject(path, 'needs cluster.join (--join HOST:PORT): peer addresses of the cluster that issued the token')
  else if (joinsOnlyItself(config)) source.reject(['cluster', 'join'], ownAddressText(config))
}

function joinsOnlyItself({ cluster, advertise, listen }: Config): boolean {
  return cluster.join.every((peer) => peer === (advertise.peer ?? listen.peer))
}

function ownAddressText({ advertise, listen }: Config): string {
  const own = advertise.peer === null ? `listen.peer is ${listen.peer}` : `advertise.peer is ${advertise.peer}`
  return `lists only this node, whose own ${own}; name another member, or give this node other ports with --listen-http, --listen-peer and --listen-raft ("quorate dev --join" does that for a local cluster)`
}

/** The file in the data directory that stores the credentials received in a token join. */
export const membershipFileName = 'cluster.json'

/** Whether the node has a secret, a join token, or the credentials saved by an earlier join. */
export function hasCredentials({ cluster, node }: Config): boolean {
  return (
    (cluster.secret ?? cluster.secretFile ?? cluster.tokenFile) !== null ||
    existsSync(join(node.dataDir, membershipFileName))
  )
}

/** Capacity accepts custom names, so the schema cannot catch these misspellings. */
function checkCapacity({ node }: Config, source: Source): void {
  for (const name of Object.keys(node.capacity)) {
    const meant = /^(cpu|gpu|memory)s?$/.exec(name.toLowerCase())?.[1] ?? name
    if (meant !== name) source.reject(['node', 'capacity', name], `unknown key; did you mean ${meant}?`)
  }
}

function checkListeners(config: Config, source: Source): void {
  for (const [index, name] of listeners.entries()) {
    const text = config.listen[name]
    const advertised = config.advertise[name]
    const clash = listeners.slice(0, index).find((other) => config.listen[other] === text && !text.endsWith(':0'))
    if (clash !== undefined)
      source.reject(['listen', name], `${text} is the address of listen.${clash} too; give it another port`)
    if (advertised === null) {
      if (isWildcardHost(parseAddress(text)?.host ?? ''))
        source.reject(
          ['listen', name],
          `${text} is a wildcard address, which others cannot connect to; set advertise.${name}`,
        )
      continue
    }
    const address = parseAddress(advertised)
    if (address !== undefined && (isWildcardHost(address.host) || address.port === 0))
      source.reject(['advertise', name], `${advertised} is not a reachable address; specify a host and a port`)
  }
}

/** Outbound connections still work, so such a node looks healthy until a peer has to dial it. */
function warnOfLoopback({ cluster, listen, advertise }: Config, source: Source): void {
  const isHere = (address: string): boolean => isLoopbackHost(parseAddress(address)?.host ?? '')
  if (cluster.join.every(isHere)) return
  for (const name of ['peer', 'raft'] as const) {
    const [key, address] = advertise[name] === null ? ['listen', listen[name]] : ['advertise', advertise[name]]
    if (isHere(address))
      source.warnings.push(
        `${key}.${name} is ${address}, which the other machines in cluster.join cannot reach; use a network address of this machine`,
      )
  }
}
