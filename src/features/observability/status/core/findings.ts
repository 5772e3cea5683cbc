/**
 * The texts that `quorate status` shows for a fault that a node has found in itself, such as a full disk, each with its
 * remedy.
 */
import { counted } from '../../../../std/text/plural.ts'
import type { Problem } from '../operations.ts'

type Text = Pick<Problem, 'message' | 'advice'>

export function diskFinding(node: string): Text {
  return { message: `The disk of ${node} is full, so it cannot store writes.`, advice: `Free some space on ${node}.` }
}

export function logFinding(node: string): Text {
  return {
    message: `The log of ${node} is damaged, so it does not vote.`,
    advice: `The node repairs its log from the leader. Check its disk, and "quorate node logs ${node}".`,
  }
}

/** Null if nothing is lost. */
export function lostDataFinding(node: string, count: number): Text | null {
  if (count === 0) return null
  return {
    message: `${node} cannot find ${counted(count, 'stored value')} on any node, so whatever needs that data fails.`,
    advice: `"quorate snapshot save NEW-FILE" names the volumes and packages that lack data. Copy the missing files into the folder blobs of a node's data directory, or restore an earlier backup. To go on without that data, import or delete the volume, or delete the run or the server that it belongs to.`,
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
