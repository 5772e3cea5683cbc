/**
 * Tests a new version with what only users have: their files or their accounts. For accounts, the node's own users are tried
 * first, because they need the new process anyway. A node without any, such as the one to which a drain moves the
 * server, tries the users of the other nodes.
 */
import type { ActiveUser, Users } from '../mcp/upstream/server/connections.ts'
import type { OperatingError } from '../model/operating-error.ts'

/** Several accounts are tried, because one account's failure may be its own fault. */
export const accountsTriedMax = 3

type Start = (user: ActiveUser) => Promise<OperatingError | null>

/** Users of the previous version. */
export type TrialUsers = {
  readonly own: readonly ActiveUser[]
  readonly ofOtherNodes: () => Promise<readonly ActiveUser[]>
}

/**
 * Resolves with the reason if the version starts for none of the accounts that were tried, and otherwise with null. The
 * reason does not quote an account's error, because every reader of the status sees it.
 */
export async function tryAccounts(server: string, users: TrialUsers, next: Users): Promise<string | null> {
  let verdict = await verdictOf(users.own, async (user) => {
    const failure = await next.start(user, new AbortController().signal)
    // A node that has no capacity to keep the process must still try the version.
    return failure?.code === 'overloaded' && next.tryAccount ? next.tryAccount(user) : failure
  })
  if (verdict === 'untried' && next.tryAccount) verdict = await verdictOf(await users.ofOtherNodes(), next.tryAccount)
  if (verdict !== 'failed') return null
  return `server ${server} does not start for accounts that use its previous version; for the cause, run "quorate server logs ${server}"`
}

/**
 * As `tryAccounts`, for user volumes. The node's own process has no user's files, so it starts even if a version cannot
 * read them. This moves users to the version until it starts for one. A start that fails changes no file.
 */
export async function tryVolumes(server: string, users: readonly ActiveUser[], move: Start): Promise<string | null> {
  // The start would have to wait for a busy user's call.
  const idle = users.filter(({ isBusy }) => !isBusy).slice(0, accountsTriedMax)
  for (const user of idle) {
    const failure = await move(user)
    if (failure === null || failure.code === 'overloaded') return null
  }
  if (idle.length === 0) return null
  return `server ${server} does not start with the files of its users; for the cause, run "quorate server logs ${server}"`
}

async function verdictOf(users: readonly ActiveUser[], start: Start): Promise<'passed' | 'failed' | 'untried'> {
  let failures = 0
  for (const user of users) {
    const failure = await start(user)
    // An account that no longer exists says nothing.
    if (failure?.code === 'credential-required') continue
    if (failure?.code !== 'server-failed') return 'passed'
    failures += 1
    if (failures === accountsTriedMax) break
  }
  return failures > 0 ? 'failed' : 'untried'
}
