/**
 * The texts that `quorate status` shows for a fault that a node has found in itself, such as a full disk, each with its
 * remedy.
 */
import type { LostBlobs } from '../../../../blobs/upkeep.ts'
import type { Finding } from '../../../../model/cluster/finding.ts'
import { counted } from '../../../../std/text/plural.ts'
import type { Problem } from '../operations.ts'

type Text = Pick<Problem, 'message' | 'advice'>

export function diskFinding(node: string): Text {
  return { message: `The disk of ${node} is full, so it cannot store writes.`, advice: `Free some space on ${node}.` }
}

export function logFinding(node: string): Text {
  return {
    message: `The log of ${node} is damaged or is an old copy, so it does not vote.`,
    advice: `The node repairs its log from the leader. "quorate node logs ${node}" has the cause. If that is damage, check its disk.`,
  }
}

/**
 * Null if nothing is lost. Only a volume's data is certain to be needed. Other values may belong to an earlier version or
 * a finished run, and a server that cannot start without one is a problem of its own.
 */
export function lostDataFinding(node: string, { count, includesVolume }: LostBlobs): Finding | null {
  if (count === 0) return null
  const lost = `${node} cannot find ${counted(count, 'stored value')} on any node`
  const copyBack = `The log of ${node} names the folders, under "stored-data-lost". If you have copies of their files, put them back, and wait a minute. Otherwise restore an earlier backup`
  if (includesVolume)
    return {
      message: `${lost}, so a volume has lost data.`,
      advice: `${copyBack}, or import or delete the volume. "quorate snapshot save NEW-FILE" names its server and its user.`,
    }
  return {
    severity: 'warning',
    message: `${lost}. No volume is affected, but a server, a run or a repeated call fails if it needs that data.`,
    advice: `${copyBack}, or upload the same code again. The warning also ends when the version, run or answer that the data belongs to is deleted or expires.`,
  }
}

export function secretsFinding(node: string): Text {
  return {
    message: `${node} cannot open the stored secrets, because they were encrypted under a different cluster secret.`,
    advice: `Restart ${node} with the cluster's current secret, in cluster.secretFile or QUORATE_CLUSTER_SECRET. If that secret is lost, see --discard-secrets in "quorate snapshot restore --help".`,
  }
}

export function auditFinding(node: string): Text {
  return {
    message: `${node} cannot write its audit log, so it refuses calls and changes.`,
    advice: `Check the audit folder in the data directory of ${node}. The node refuses requests because audit.onFailure is "block".`,
  }
}

/** `problem` begins with "the keys of". */
export function issuerFinding(node: string, problem: string): Text {
  return {
    message: `${node} cannot fetch ${problem}.`,
    advice: `Check that the identity provider is up, and that the network and registry.allowHosts let ${node} reach it.`,
  }
}
