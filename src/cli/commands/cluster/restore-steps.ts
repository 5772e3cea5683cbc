/** The commands that make a whole cluster again, after `snapshot restore --replace` or `raft recover` on one node. */
import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { clusterCertificateFile } from '../../../config/cluster-certificate.ts'
import type { NodeKeys } from '../../../config/needed-keys.ts'
import type { Replaced } from '../../../features/cluster/backup/replace.ts'
import type { RestoreOptions } from '../../../features/cluster/backup/restore.ts'
import { caFingerprint, rootOf } from '../../../features/security/invitations/certificates.ts'
import { formatLink } from '../../../model/cluster/cluster-link.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'

type Outcome = RestoreOptions &
  Replaced & {
    readonly keys: NodeKeys
    readonly configFile: string
    readonly isService: boolean
    readonly givenDataDir: string | undefined
  }

export type Step = readonly [what: string, ...commands: string[]]

export function sayNextSteps(terminal: Terminal, outcome: Outcome): void {
  const { self } = terminal
  const { facts, isService, configFile, givenDataDir } = outcome
  sayOfSecret(terminal, outcome)
  const others = facts.voters.length + facts.learners.length - 1
  const dataDir = givenDataDir === undefined ? '' : ` --data-dir ${shellWord(givenDataDir)}`
  const start = isService ? 'sudo systemctl start quorate' : `${self} start --config ${shellWord(configFile)}${dataDir}`
  const stop: Step = isService
    ? ['stop the node on each other machine, if it still runs:', 'sudo systemctl stop quorate']
    : ['stop the node on each other machine, if it still runs']
  saySteps(terminal, [
    ...(others > 0 ? [stop] : []),
    ['start this node:', start],
    ...certificateSteps(terminal, outcome),
    ...joinSteps(terminal, { others, isService, joinsByLink: outcome.ca !== null }),
    ['check the cluster:', `${self} status`],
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

/** The node replaces a certificate that is not from the restored CA, and a saved login then no longer trusts it. */
function certificateSteps({ self }: Terminal, { ca, keys, dataDir, discardSecrets }: Outcome): Step[] {
  if (ca === null) return []
  if (discardSecrets === true)
    return [
      [
        "make a new CA, because the old one's key was discarded; FILE receives a new cluster secret:",
        `${self} secret rotate FILE --new-ca`,
      ],
    ]
  const restored = new X509Certificate(ca).toString()
  if (rootOf(readFileSync(clusterCertificateFile(dataDir), 'utf8')) === restored) return []
  const urls = [`https://${keys.advertise.http ?? keys.listen.http}`]
  const link = formatLink({ urls, token: null, pin: caFingerprint(restored), isPublic: false })
  return [
    [
      'sign in again, because the node now gets a certificate from the CA in the backup:',
      `${self} key print | ${self} connect ${link} --force --no-clients --key-file -`,
    ],
  ]
}

type Rejoining = {
  /** How many other members the old cluster had. Null if that is not known. */
  readonly others: number | null
  readonly isService: boolean
  /** The cluster is from `quorate create`, so a node's data directory also holds its secret and its certificate. */
  readonly joinsByLink: boolean
}

export function joinSteps({ self }: Terminal, { others, isService, joinsByLink }: Rejoining): Step[] {
  if (others === 0) return []
  if (!joinsByLink)
    return [
      [
        'for each other machine in turn, move its data directory aside, start its node, and run here:',
        `${self} raft add-learner ID --promote`,
      ],
    ]
  return [
    [
      'where an admin is signed in, get a link for the other machines:',
      `${self} token create --uses ${others ?? 'NUMBER'}`,
    ],
    isService
      ? ['run on each of them, with that link:', 'sudo quorate join LINK --replace --service']
      : ["run on each of them, with that link and its node's directory:", 'quorate join LINK DIR --replace'],
  ]
}
