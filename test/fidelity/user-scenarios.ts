/**
 * Fidelity scenarios for two users of the fixture `careful`, in the order in which they are played. Each has the name of
 * its subject in the reference's table of differences, and returns what the users saw.
 */
import { waitFor } from '../wait.ts'
import type { SdkUser } from './sdk-user.ts'

/** The same two users, with clients that can answer everything, only forms, and nothing. */
export type Pairs = Record<'able' | 'formsOnly' | 'unable', readonly SdkUser[]>

/** `patienceMs` is how long to wait for a message that may never come. */
type UserScenario = (pairs: Pairs, patienceMs: number) => Promise<unknown>

/** Servers word a failure in their own ways, so only the fact counts. */
const outcomeOf = (text: string): string => (text.startsWith('failed') ? 'failed' : text)
const together = (users: readonly SdkUser[], tool: string) =>
  Promise.all(users.map((user) => user.call(tool).then(outcomeOf)))
const inTurn = (users: readonly SdkUser[], tool: string) =>
  Array.fromAsync(users, (user) => user.call(tool).then(outcomeOf))
const toolsOf = (users: readonly SdkUser[]) => Promise.all(users.map((user) => user.toolNames()))

export const userScenarios: Readonly<Record<string, UserScenario>> = {
  async 'Tools for clients that can answer'({ able }, patienceMs) {
    // A process that starts slowly is announced later, which a simulated test covers.
    const isListed = async () => (await toolsOf(able)).every((names) => names.includes('translate'))
    await waitFor('the tool', isListed, patienceMs).catch(() => undefined)
    return toolsOf(able)
  },
  "The client's name": ({ able }) => together(able, 'client'),
  'Tools for clients that cannot answer': ({ unable }) => toolsOf(unable),
  'Log messages during a call': ({ able }) => together(able, 'log'),
  Questions: ({ able }) => inTurn(able, 'remove'),
  Sampling: ({ able }) => inTurn(able, 'summarize'),
  'A question that the client cannot answer': async ({ formsOnly, unable }) => [
    await together(formsOnly, 'summarize'),
    await together(unable, 'remove'),
    await together(unable, 'insist'),
  ],
  'Log messages for clients that cannot answer': ({ unable }) => together(unable, 'log'),
  async 'Log messages between calls'({ able }, patienceMs) {
    await together(able, 'logLater')
    await waitFor('the messages', () => able.every(({ heard }) => heard.length > 0), patienceMs).catch(() => undefined)
  },
  Roots: ({ able }) => together(able, 'roots'),
}

/** The modern era has no stream for such messages. */
export const needsSessions = (subject: string): boolean => subject === 'Log messages between calls'
