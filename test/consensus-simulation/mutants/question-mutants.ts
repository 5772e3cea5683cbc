import type { Mutant } from './mutant.ts'

const upstream = 'src/mcp/upstream'
const inSeeds: Mutant['within'] = { clusterSeeds: 100, with: 'questions=asks' }
const test = (name: string): string => `test/cluster-simulation/servers/questions.test.ts#${name}`

/** Faults in how a server's questions and log messages reach its users. */
export const questionMutants: readonly Mutant[] = [
  {
    name: 'shared-process-guesses-the-user',
    what: 'a question goes to a client although the calls of several users are running',
    file: `${upstream}/server/shared-questions.ts`,
    search: 'running.every(({ user }) => user === running[0]?.user)',
    replace: 'true',
    within: inSeeds,
  },
  {
    name: 'shared-process-cannot-ask',
    what: 'a shared process is told that nobody can answer',
    file: `${upstream}/server/owners.ts`,
    search: 'if (asksOnOneConnection(server))',
    replace: 'if (false)',
    within: inSeeds,
  },
  {
    name: 'dismissed-question-is-an-error',
    what: 'a server takes a dismissed question for a client that cannot answer, and deletes',
    file: `${upstream}/connection/server-requests.ts`,
    search: "return method === 'elicitation/create' ?",
    replace: 'return false ?',
    within: test('tells both'),
  },
  {
    name: 'cancelled-call-is-forgotten',
    what: 'the question of a cancelled call goes to the next user',
    file: `${upstream}/connection/requests.ts`,
    search: "    if (delivery === 'sent') this.unfinished.addAbandoned(pending)\n",
    replace: '',
    within: test('after it was cancelled'),
  },
  {
    name: 'step-succeeds-on-a-dismissed-question',
    what: 'a workflow step gets the result of a tool whose question was dismissed',
    file: `${upstream}/connection/refused-questions.ts`,
    search: 'if (hasReader(call))',
    replace: 'if (true)',
    within: test('is not repeated'),
  },
  {
    name: 'credentials-share-a-process',
    what: 'under isolation: auto, the callers that cannot answer share one process',
    file: `${upstream}/server/owners.ts`,
    search: 'credentialOwner(callerKeyOf(context), version)',
    replace: "credentialOwner('everybody', version)",
    within: { clusterSeeds: 100, with: 'isolation=auto' },
  },
  {
    name: 'log-message-follows-a-name',
    what: "the next holder of a key's name gets the log messages of the earlier one",
    file: `${upstream}/connection/requests.ts`,
    search: 'callerKeys.process(request.call.context) ?? undefined',
    replace: 'request.call.context?.principal?.id',
    within: test('next holder'),
  },
]
