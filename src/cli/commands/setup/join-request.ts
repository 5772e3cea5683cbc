/** The part of `quorate join` that reads the link and talks to the cluster. */
import { randomBytes } from 'node:crypto'
import { parseAddress } from '../../../model/addresses.ts'
import { certifiableHost, parseIp } from '../../../model/hosts.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { Enrolment, EnrolmentRequest, JoinGrant } from '../../../model/cluster/join.ts'
import { parseJoinLink, type JoinLink } from '../../../model/cluster/join-link.ts'
import { howToAdvertise } from '../../../model/cluster/source-address.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { parseJoinToken } from '../../../net/identity/join-token.ts'
import { connectOnce } from '../../../net/peers/connect-once.ts'
import { postJoin } from '../../../net/peers/join-post.ts'
import { joinCluster } from '../../../net/peers/joining.ts'
import { realClock } from '../../../std/clock.ts'
import { silentLog } from '../../../std/log/log.ts'
import { Random } from '../../../std/random.ts'
import type { CommandContext } from '../../command.ts'
import { linkIn } from '../../pasted-link.ts'
import { say, type Terminal } from '../../printers/terminal.ts'
import { readSecret } from '../../secret-input.ts'
import { badUsage } from './setup-options.ts'

export type Link = Omit<JoinLink, 'token'> & { readonly token: ReturnType<typeof parseJoinToken> }

const connectMs = 5000
/** Several times what a member needs for one attempt, even during an election. */
const joinMs = 90_000

/** No message repeats the text, because it may hold a token. */
export async function readLink(terminal: Terminal, given: string | undefined): Promise<Link> {
  const { self } = terminal
  const pasted = (given === '-' ? await readSecret(terminal, 'The link: ') : (given ?? '')).trim()
  // A node's id, which ends some links, may itself end with a full stop.
  const text = /^quorate:\S+[\w.-]$/.test(pasted) ? pasted : linkIn(pasted, /quorate:\/\//)
  const link = parseJoinLink(text)
  if (link !== null) return { ...link, token: parseJoinToken(link.token) }
  const source = `"${self} create" prints one on the first machine, and "${self} token create" prints another wherever an admin is signed in`
  if (text.startsWith('quorate:')) throw badUsage(`the link is damaged; copy it again, as one word; ${source}`)
  if (/^qj\d+\./.test(text))
    throw badUsage(
      `that is a token, not a link; ${source}; a cluster from "init" has no links, and grows with "${self} init DIR --add-node HOST"`,
    )
  if (/^https?:/.test(text))
    throw badUsage(
      `that is an address for people and their clients, so use "${self} connect" with it; a machine joins with a link that begins with quorate://; ${source}`,
    )
  throw badUsage(`give the link of the cluster, which begins with quorate://; ${source}`)
}

/** Resolves to the address from which this machine reaches the cluster. */
export async function reachCluster({ addresses }: Link): Promise<string> {
  const failures: string[] = []
  const attempts = addresses.map(async (address) => {
    const { host = '', port = 0 } = parseAddress(address) ?? {}
    const result = await connectOnce(host, port, connectMs)
    if ('from' in result) return certifiableHost(result.from) ?? result.from
    failures.push(`${address} (${result.failure})`)
    throw new Error(result.failure)
  })
  return Promise.any(attempts).catch(() => {
    throw new OperatingError(
      'connection-failed',
      `cannot reach the cluster at ${failures.join(', ')}; check that its nodes run, and that the firewalls allow this port and the next one between the machines${adviceForNat(addresses)}`,
    )
  })
}

/** Behind NAT, `create` finds only the machine's private address, and puts that in the link. */
function adviceForNat(addresses: readonly string[]): string {
  const isPrivate = (address: string): boolean =>
    (parseIp(parseAddress(address)?.host ?? '')?.range() ?? 'unicast') !== 'unicast'
  if (!addresses.every(isPrivate)) return ''
  const change = howToAdvertise('that address', 'its cluster.yaml')
  return `; the link has only private addresses, so if the first machine is in another network, as behind NAT, "create" there needs --host with its public address; since it has run already, ${change}; then get a new link from "token create"`
}

export async function askToJoin(
  { terminal, version }: CommandContext,
  { addresses, token }: Link,
  enrol: EnrolmentRequest,
): Promise<JoinGrant & { readonly enrolment: Enrolment }> {
  say(terminal, `joining through ${addresses.join(', ')}`)
  let lastFailure = 'no member has answered'
  const grant = await joinCluster({
    addresses,
    token,
    node: enrol.id ?? ('joining' as NodeId),
    clusterName: null,
    version,
    enrol,
    signal: AbortSignal.any([terminal.interrupted, AbortSignal.timeout(joinMs)]),
    waiting: (why) => say(terminal, `waiting: ${(lastFailure = why)}`),
    postJoin,
    clock: realClock,
    random: new Random(randomBytes(4).readUInt32LE()),
    log: silentLog,
  }).catch((error: unknown) => {
    if (!(error instanceof OperatingError) || error.code !== 'stopped') throw error
    const again = 'run the same command again to continue'
    if (terminal.interrupted.aborted) throw new OperatingError('cancelled', `interrupted; ${again}`)
    throw new OperatingError('timeout', `not admitted within ${joinMs / 1000} s: ${lastFailure}; ${again}`)
  })
  const { enrolment } = grant
  if (enrolment !== undefined) return { ...grant, enrolment }
  throw new OperatingError('incompatible-version', 'the cluster is too old for "quorate join"; upgrade it first')
}
