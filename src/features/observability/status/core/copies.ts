/** What the verdict says when nodes have been started from images, or from copies of their data directories. */
import { plural } from '../../../../std/text/plural.ts'
import { namesInWords } from '../../../../std/text/short-list.ts'
import type { Problem } from '../operations.ts'
import type { HealthFacts, OtherHistoryFacts } from './facts.ts'
import { membersWith } from './quorum.ts'

type Text = Pick<Problem, 'message' | 'advice'>

const steps = 'The steps are in docs/operate/backup-and-recovery.md#if-the-nodes-have-different-histories.'

export function describeOtherHistory(member: string, history: OtherHistoryFacts, self: string): Text {
  const entries = `log entries ${history.firstIndex} to ${history.lastIndex}`
  if (history.hasDiverged)
    return {
      message: `${member} has stopped, because it has writes that the other nodes lack (${entries}).`,
      advice: `Nodes were started from images or from copies of their data. Do not wipe or replace ${member} yet, because it may have the only copy of those writes. Choose which history to keep. ${steps}`,
    }
  return {
    message: `${member} has writes that ${self} lacks (${entries}), and ${self} has others in their place, so they refuse each other.`,
    advice: `Nodes were started from images or from copies of their data. Wipe no node before you have chosen which history to keep. ${steps}`,
  }
}

/** Why there is no leader, if the cause is voters in quarantine. They are repaired only by a majority without them. */
export function describeQuarantines(facts: HealthFacts): Text | null {
  const quarantined = membersWith(facts, ['log'])
  const isUp = (voter: string): boolean => facts.members.some(({ id, contact }) => id === voter && contact === 'up')
  for (const voters of facts.voterSets) {
    const unable = voters.filter((voter) => quarantined.includes(voter))
    const able = voters.filter((voter) => !unable.includes(voter))
    const isMajority = ({ length }: readonly string[]): boolean => length * 2 > voters.length
    if (unable.length === 0 || isMajority(able.filter(isUp))) continue
    const logs = plural(
      unable.length,
      'its log is damaged or is an old copy',
      'their logs are damaged or are old copies',
    )
    const cause = `${namesInWords(unable)} cannot vote, because ${logs}`
    if (!isMajority(able)) return { message: `${cause}, and no majority is left.`, advice: recoveryAdvice(able, facts) }
    const absent = namesInWords(able.filter((voter) => !isUp(voter)))
    return {
      message: `${cause}, and ${facts.self} does not reach ${absent}.`,
      advice: `Start ${absent}, or check the network. A majority then repairs ${namesInWords(unable)} by itself. If that is impossible, see "quorate raft recover --help".`,
    }
  }
  return null
}

/** If every voter has lost data, a learner may have the newest. */
function recoveryAdvice(intactVoters: readonly string[], { members }: HealthFacts): string {
  const candidates = intactVoters.length > 0 ? intactVoters : members.map(({ id }) => id)
  const where =
    candidates.length === 1
      ? `on ${candidates.join()}`
      : `on whichever of ${namesInWords(candidates)} has the newest data`
  return `The cluster cannot repair that by itself. Stop all nodes, and run "quorate raft recover" ${where}. The steps are in docs/operate/backup-and-recovery.md#lost-quorum.`
}
