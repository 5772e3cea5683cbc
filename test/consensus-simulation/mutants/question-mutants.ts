import type { Mutant } from './mutant.ts'

const upstream = 'src/mcp/upstream'
const inSeeds: Mutant['within'] = { clusterSeeds: 100, with: 'questions=asks' }
const test = (name: string): string => `test/cluster-simulation/servers/questions.test.ts#${name}`

/** Faults in how a server's questions and log messages reach its users. */
export const questionMutants: readonly Mutant[] = [
  {
    name: 'shared-process-guesses-the-user',
    what: 'a process that several users share gives its messages to the latest caller',
    file: `${upstream}/server/server-process.ts`,
    search: 'hasOneUser: () => !this.soleUser.hasSeveral,',
    replace: 'hasOneUser: () => true,',
    within: inSeeds,
  },
  {
    name: 'users-keep-one-answering-process',
    what: 'after the first question, all users get the same process of their "own"',
    file: `${upstream}/server/answering-processes.ts`,
    search: 'isShared ? everybody : userOf(call)',
    replace: "isShared ? everybody : 'somebody'",
    within: inSeeds,
  },
  {
    name: 'answering-client-uses-the-main-process',
    what: 'a client that can answer is served by the process that cannot ask',
    file: `${upstream}/server/server-upstreams.ts`,
    search: 'this.answering.prepareFor(call)',
    replace: 'null',
    within: inSeeds,
  },
  {
    name: 'refused-question-is-method-not-found',
    what: 'a server takes a refused question for a client that cannot answer, and deletes',
    file: `${upstream}/server/shared-sessions.ts`,
    search: 'this.#own?.onQuestion === undefined ? undefined : unknownRecipient',
    replace: 'undefined',
    within: test('cancelled call'),
  },
  {
    name: 'note-changes-a-successful-result',
    what: 'a call that has succeeded gets the note of a refused question',
    file: `${upstream}/connection/refused-questions.ts`,
    search: "if (outcome.kind !== 'result' || !isToolError(outcome)) return outcome",
    replace: "if (outcome.kind !== 'result') return outcome",
    within: test('successful result'),
  },
  {
    name: 'question-is-remembered-on-one-node',
    what: 'a server that has asked is shared again after its node was killed',
    file: 'src/features/servers/bindings/asking-servers.ts',
    search: '    this.#replication.runNow()\n',
    replace: '',
    within: test('node was killed'),
  },
  {
    name: 'stateless-server-is-never-shared',
    what: 'a server that never asks gets a process for each user',
    file: `${upstream}/server/answering-processes.ts`,
    search: 'account === undefined && asking?.has(server.name) !== true',
    replace: 'false',
    within: test('never asks'),
  },
  {
    name: 'handed-over-process-keeps-other-sessions',
    what: "another user's session stays in the process that has become one user's",
    file: `${upstream}/server/answering-processes.ts`,
    search: '      shared.leave(session)\n',
    replace: '',
    within: test('keeps a subscriber out'),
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
