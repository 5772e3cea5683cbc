/** What a node says when one of its own checks fails. */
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

export function secretsFinding(node: string): Text {
  return {
    message: `${node} cannot open the stored secrets, because they were encrypted under a different cluster secret.`,
    advice: `Restart ${node} with the cluster's current secret, in cluster.secretFile or QUORATE_CLUSTER_SECRET. If that secret is lost, see --discard-secrets in "quorate snapshot restore --help".`,
  }
}
