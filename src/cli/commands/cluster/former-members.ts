/** A restore makes a new cluster, which cannot see that the old one still runs. So the command looks for it. */
import type { FormerMember } from '../../../features/cluster/backup/restore.ts'
import { parseAddress } from '../../../model/addresses.ts'
import { isPeerListener } from '../../../net/peers/connect-once.ts'
import { asOwner } from '../../offline/owner.ts'
import type { StoppedNode } from '../../offline/stopped-node.ts'
import { warn, type Terminal } from '../../printers/terminal.ts'

const answerMs = 3000

/** The other members that a stopped node knows. They may have joined after the backup. None if its data does not open. */
export async function membersKnownTo({ dataDir, owner }: StoppedNode): Promise<readonly FormerMember[]> {
  const { Survivor } = await import('../../../features/cluster/backup/lost-quorum.ts')
  return asOwner(owner, async () => {
    const survivor = await Survivor.open(dataDir)
    await survivor.close()
    return survivor.facts.others
  }).catch(() => [])
}

/** `joinList` is from the node's file, and may name members that are newer than the backup. Silence proves nothing. */
export async function warnIfOldClusterRuns(
  terminal: Terminal,
  members: readonly FormerMember[],
  joinList: readonly string[],
): Promise<void> {
  const names = new Map([
    ...joinList.map((peer) => [peer, peer] as const),
    ...members.map(({ id, addresses: { peer } }) => [peer, `${peer} (${id})`] as const),
  ])
  const answers = await Promise.all(
    Array.from(names, async ([peer, name]) => {
      const address = parseAddress(peer)
      return address !== undefined && (await isPeerListener(address, answerMs)) ? [name] : []
    }),
  )
  const running = answers.flat()
  if (running.length === 0) return
  warn(
    terminal,
    `the old cluster may still be running: a node answers at ${running.join(', ')}; stop each of them before you start this node, or there will be two clusters, and what clients write to the old one will be lost`,
  )
}
