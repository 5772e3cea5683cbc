/** Why writes through this node fail. Any cause makes the verdict Unavailable. */
import { namesInWords } from '../../../../std/text/short-list.ts'
import type { CheckKind, HealthFacts } from './facts.ts'
import { closedProblems, quorumProblems } from './problems.ts'
import { membersWith } from './quorum.ts'

/** Null if this node knows of no cause. */
export function whyWritesFail(facts: HealthFacts): string | null {
  const { self, leader } = facts
  return (
    quorumProblems(facts)[0]?.message ??
    lackOfSpace(facts) ??
    failedCheck(facts, self, 'disk') ??
    failedCheck(facts, self, 'audit') ??
    closedProblems(facts)[0]?.message ??
    // Such a leader refuses all writes until it has handed over.
    failedCheck(facts, leader, 'disk') ??
    null
  )
}

function failedCheck({ failedChecks }: HealthFacts, member: string | null, wanted: CheckKind): string | undefined {
  return failedChecks.find(({ node, kind }) => node === member && kind === wanted)?.message
}

/**
 * A write needs a majority of voters that can store it. Voters that are only down are no cause here, because a leader
 * without a majority soon steps down. One with a full disk still answers the leader, which therefore stays.
 */
function lackOfSpace(facts: HealthFacts): string | undefined {
  const withFullDisk = membersWith(facts, ['disk'])
  const down = facts.members.filter(({ contact }) => contact === 'down').map(({ id }) => id)
  const unable = new Set([...down, ...membersWith(facts, ['disk', 'log'])])
  for (const voters of facts.voterSets) {
    const full = voters.filter((voter) => withFullDisk.includes(voter))
    const able = voters.filter((voter) => !unable.has(voter)).length
    if (full.length === 0 || able * 2 > voters.length) continue
    const disks = full.length === 1 ? `The disk of ${full.join()} is` : `The disks of ${namesInWords(full)} are`
    if (voters.length === 1) return `${disks} full, so writes fail.`
    return `${disks} full, so ${able} of ${voters.length} voters can store writes, which need ${Math.floor(voters.length / 2) + 1}.`
  }
  return undefined
}
