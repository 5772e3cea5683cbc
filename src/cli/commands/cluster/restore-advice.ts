/**
 * `raft recover`, and `snapshot restore --replace` with one voter, leave a cluster of one node. This file prints the
 * numbered steps with which the admin starts that node, brings the other machines back and repairs saved logins.
 */
import { X509Certificate } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { clusterCertificateFile, hasClusterCertificate } from '../../../config/cluster-certificate.ts'
import type { NodeKeys } from '../../../config/needed-keys.ts'
import { joinsByLink as isFromCreateOrJoin } from '../../../config/origin.ts'
import type { Replaced } from '../../../features/cluster/backup/replace.ts'
import type { RestoreOptions } from '../../../features/cluster/backup/restore.ts'
import { caFingerprint } from '../../../features/security/invitations/certificates.ts'
import { formatLink } from '../../../model/cluster/cluster-link.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { adminSelf } from '../../machine-login.ts'
import { asOwner, type Owner } from '../../offline/owner.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { isSameCa, SavedLogins } from '../../saved-logins.ts'

type Outcome = RestoreOptions &
  Replaced & {
    readonly keys: NodeKeys
    readonly configFile: string
    readonly isService: boolean
    readonly owner: Owner
    /** How many other members the node's old data has. */
    readonly knownOthers: number
    readonly givenDataDir: string | undefined
  }

/** Stands for an address that comes from a variable of the service. */
const unknownAddress = 'HOST:PORT'

export type Step = readonly [what: string, ...commands: string[]]

/** Call it with the operator's own rights, because the steps depend on their login and on the machine's key. */
export async function sayNextSteps(terminal: Terminal, outcome: Outcome): Promise<void> {
  const { self } = terminal
  const { facts, isService, configFile, givenDataDir } = outcome
  const joinsByLink = await asOwner(outcome.owner, () => {
    sayOfSecret(terminal, outcome)
    return isFromCreateOrJoin(outcome.keys, configFile) || existsSync(clusterCertificateFile(outcome.dataDir))
  })
  if (joinsByLink && outcome.ca === null)
    warn(
      terminal,
      'this backup is from a cluster without a CA of its own, such as one from "quorate init"; until you make one, as shown below, no machine can join with a link, and no certificate is renewed',
    )
  const needsCa = joinsByLink && (outcome.ca === null || outcome.discardSecrets === true)
  const admin = adminSelf(terminal, isService)
  const others = Math.max(facts.voters.length + facts.learners.length - 1, outcome.knownOthers)
  const dataDir = givenDataDir === undefined ? '' : ` --data-dir ${shellWord(givenDataDir)}`
  const start = isService ? 'sudo systemctl start quorate' : `${self} start --config ${shellWord(configFile)}${dataDir}`
  const stop: Step = isService
    ? ['stop the node on each other machine, if it still runs:', 'sudo systemctl stop quorate']
    : ['stop the node on each other machine, if it still runs']
  const signIn = needsCa ? [] : signInSteps(terminal, outcome)
  saySteps(terminal, [
    others > 0
      ? stop
      : ['if other machines have joined since the backup, stop their nodes now, and let them join anew at the end'],
    ['start this node:', start],
    ...(needsCa ? [newCaStep(admin, outcome)] : signIn),
    ...joinSteps(terminal, { others, isService, joinsByLink }),
    ...(signIn.length > 0 && others > 0 ? addressSteps(terminal) : []),
    ...(needsCa ? [] : colleagueSteps(outcome)),
    ['check the cluster:', `${admin} status`],
  ])
}

export function saySteps(terminal: Terminal, steps: readonly Step[]): void {
  say(terminal, '\nnext:')
  for (const [at, [what, ...commands]] of steps.entries())
    say(terminal, [`${at + 1}. ${what}`, ...commands].join('\n     '))
}

function sayOfSecret(terminal: Terminal, { hasNewSecret, givenSecret, configFile }: Outcome): void {
  if (givenSecret === null) return
  const { file: secretFile, secret } = givenSecret
  if (hasNewSecret)
    say(terminal, `the node now has the cluster secret from ${secretFile}; if that secret has leaked, rotate it again`)
  // `create` leaves this copy for the admin, and no node reads it.
  const copy = path.join(path.dirname(configFile), 'secret')
  if ((textOf(copy)?.trim() ?? secret) !== secret)
    warn(terminal, `${copy} holds another secret, which does not open this cluster's backups; keep ${secretFile}`)
}

function textOf(file: string): string | null {
  try {
    return readFileSync(file, 'utf8')
  } catch {
    return null
  }
}

function newCaStep(admin: string, { ca }: Outcome): Step {
  const why = ca === null ? 'the backup has none' : "the old one's key was discarded"
  return [
    `make a new CA, because ${why}; FILE receives a new cluster secret; send your colleagues the command that this prints:`,
    `${admin} secret rotate FILE --new-ca`,
  ]
}

/** A saved login no longer trusts a node that has a certificate from another CA. */
function signInSteps({ self, env }: Terminal, outcome: Outcome): Step[] {
  if (!outcome.hasNewCertificate && !loginLacksCa(env, outcome)) return []
  return [
    [
      `wherever a login now fails, sign in again, because the node has a certificate from the CA in the backup:`,
      `${self} key print | ${self} connect ${linkTo(outcome)} --force --no-clients --key-file -`,
    ],
  ]
}

/** An earlier restore, which may have been interrupted before it printed its steps, can have replaced the certificate. */
function loginLacksCa(env: Terminal['env'], { ca, keys }: Outcome): boolean {
  if (ca === null || !hasClusterCertificate(keys)) return false
  try {
    const caFile = SavedLogins.of(env)?.default?.caFile
    return caFile !== undefined && !isSameCa(textOf(caFile), new X509Certificate(ca).toString())
  } catch (error) {
    // The restore is done, so a damaged file of logins must not hide its steps.
    if (error instanceof OperatingError) return false
    throw error
  }
}

/** A login that was made while the cluster had one node knows no other. */
function addressSteps({ self }: Terminal): Step[] {
  return [['where you have signed in again, let the login learn their addresses:', `${self} connect --no-clients`]]
}

/** If the node has a new address, other users must connect again: their logins and MCP clients have the old ones. */
function colleagueSteps(outcome: Outcome): Step[] {
  const address = httpAddressOf(outcome)
  const { formerMembers } = outcome
  if (address === unknownAddress || formerMembers.length === 0) return []
  if (formerMembers.some(({ addresses }) => addresses.http === address)) return []
  return [
    [
      `the old cluster had no node at ${address}; unless your colleagues use an address or a name that still works, have each of them run this, and restart their MCP clients:`,
      `quorate key print | quorate connect ${linkTo(outcome)} --force --key-file -`,
    ],
  ]
}

function linkTo(outcome: Outcome): string {
  const { ca, keys } = outcome
  const urls = [`${keys.tls.certFile === null ? 'http' : 'https'}://${httpAddressOf(outcome)}`]
  if (ca === null || !hasClusterCertificate(keys)) return urls.join()
  return formatLink({ urls, token: null, pin: caFingerprint(new X509Certificate(ca).toString()), isPublic: false })
}

function httpAddressOf({ keys }: Outcome): string {
  const isUnknown = keys.advertise.http === null && keys.skipped.some((key) => /^(?:listen|advertise)\.http$/.test(key))
  return isUnknown ? unknownAddress : (keys.advertise.http ?? keys.listen.http)
}

type Rejoining = {
  /** How many other members the old cluster had. Null if that is not known. */
  readonly others: number | null
  readonly isService: boolean
  /** The cluster is from `quorate create`, so a node's data directory also holds its secret and its certificate. */
  readonly joinsByLink: boolean
}

export function joinSteps(terminal: Terminal, { others, isService, joinsByLink }: Rejoining): Step[] {
  if (others === 0) return []
  const admin = adminSelf(terminal, isService)
  if (!joinsByLink)
    return [
      [
        'for each other machine in turn, move its data directory aside, start its node, and run here:',
        `${admin} raft add-learner ID --promote`,
      ],
    ]
  return [
    [
      `${admin === terminal.self ? 'where an admin is signed in, ' : ''}get a link for the other machines:`,
      `${admin} token create --uses ${others ?? 'NUMBER'}`,
    ],
    isService
      ? ['run on each of them, with that link:', 'sudo quorate join LINK --replace --service']
      : ["run on each of them, with that link and its node's directory:", 'quorate join LINK DIR --replace'],
  ]
}
