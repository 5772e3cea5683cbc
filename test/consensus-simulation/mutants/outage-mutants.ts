import type { Mutant } from './mutant.ts'

const changes = 'src/features/cluster/membership/changes/member-changes.ts'
const scenario = (name: string): string => `test/cluster-simulation/cluster/outages.test.ts#${name}`

/** Each breaks one rule for members that come and go. Autopilot's own rules are in test/integration/cluster/autopilot/mutants.ts. */
export const outageMutants: readonly Mutant[] = [
  {
    name: 'demotion-forgets-the-node',
    what: 'a demoted voter is no member after the joint configuration',
    file: 'src/cluster/raft/configuration.ts',
    search: 'learners: [...joint.learners, ...learnersNext].sort(compareIds)',
    replace: 'learners: [...joint.learners]',
    within: scenario('the next leader finishes a demotion'),
  },
  {
    name: 'demotion-is-not-written',
    what: 'the log does not say which outgoing voter becomes a learner',
    file: 'src/cluster/raft/configuration.ts',
    search: 'JSON.stringify({ clusterId, voters, votersOutgoing, learners, promotable, learnersNext,',
    replace: 'JSON.stringify({ clusterId, voters, votersOutgoing, learners, promotable,',
    within: scenario('the next leader finishes a demotion'),
  },
  {
    name: 'demotion-copies-nothing',
    what: 'a voter loses its vote before the others have its blobs',
    file: 'src/blobs/copies.ts',
    search: 'demote: isOneOfSeveralVoters,',
    replace: 'demote: false,',
    within: 'test/integration/blobs/copies.test.ts#demotes a voter only',
  },
  {
    name: 'removal-keeps-the-token',
    what: 'a removed node can join again with the token that admitted it',
    file: changes,
    search: "=> cause === 'requested' || ",
    replace: '=> ',
    within: scenario('a node that an admin has removed stays out'),
  },
  {
    name: 'admin-promotes-a-non-voter',
    what: 'a promotion by hand ignores node.voter',
    file: changes,
    search: 'if (this.#options.voting.mayVote(node)) return',
    replace: 'if (node.length > 0) return',
    within: scenario('nothing promotes a node'),
  },
  {
    name: 'dead-members-shrink-the-limit',
    what: 'the side with the quorum gets only its share of a rate limit',
    file: 'src/features/security/access/rate-limiter.ts',
    search: 'voters.filter((voter) => side.includes(voter)).length > voters.length / 2',
    replace: 'side.length > this.#members().length / 2',
    within: 'test/features/security/access/rate-limiter.test.ts#gives the side with the quorum',
  },
  {
    name: 'rotation-waits-for-a-demoted-node',
    what: 'a rotation of the secret waits for a member that may be away for days',
    file: 'src/features/cluster/secret-rotation/rotation.ts',
    search: '(force || isLongDown(node))',
    replace: 'force',
    within: scenario('a rotation of the secret does not wait'),
  },
]
