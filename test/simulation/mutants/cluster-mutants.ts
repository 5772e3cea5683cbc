import type { Mutant } from './mutant.ts'

/** Faults between features that releases have shipped. The cluster simulator must find each with its general checks. */
const within = { clusterSeeds: 100 }

export const clusterMutants: readonly Mutant[] = [
  {
    name: 'power-cut-quarantines-a-run',
    what: 'a run is blamed when all nodes die during its turn',
    file: 'src/features/workflows/driver/blame.ts',
    search: "    if (witnesses === null) return 'innocent'\n",
    replace: "    return turnMarks.get(inTurn(run)) === undefined ? 'innocent' : 'guilty'\n",
    within,
  },
  {
    name: 'every-node-trusts-its-clock',
    what: "one node's wrong clock moves the cluster's time",
    file: 'src/std/agreed-clock.ts',
    search: 'if (epoch === null) return own',
    replace: 'if (epoch !== Infinity) return own',
    within,
  },
  {
    name: 'update-starts-no-process-in-advance',
    what: "an update proves a process that no user gets, and the users' calls wait for their own",
    file: 'src/replica/lifecycle.ts',
    search: 'const movesUsers = isReady(previous) && keepsUsers(old, server)',
    replace: 'const movesUsers = false',
    within,
  },
  {
    name: 'state-is-lost-silently',
    what: 'a user gets a new process without a notice',
    file: 'src/mcp/upstream/server/connection-loop.ts',
    search: 'if (!owesNotice) return outcome',
    replace: 'if (outcome) return outcome',
    within,
  },
  {
    name: 'personal-server-is-always-ready',
    what: "a replica stays ready although no account's process starts",
    file: 'src/mcp/upstream/server/personal-connections.ts',
    search: 'else if (own.wasCalled) this.#noteFailure(own, reason)',
    replace: '',
    within: 'test/cluster-simulation/plans/personal-server-is-always-ready.json',
  },
  {
    name: 'stopped-node-waits-for-a-replica',
    what: 'a call that was handed over keeps a stopped node alive',
    file: 'src/node/services.ts',
    search: "  stops.add('calls', () => calls.stop())\n",
    replace: '',
    within: 'test/cluster-simulation/plans/stopped-node-waits-for-a-replica.json',
  },
  {
    name: 'step-returns-to-a-failing-node',
    what: "a workflow step keeps going to a node on which its account's process does not start",
    file: 'src/mcp/calls/dispatch.ts',
    search: '          else if (only !== null) passPinOn(this.#options, call, node, outcome)\n',
    replace: '',
    within: 'test/cluster-simulation/plans/step-returns-to-a-failing-node.json',
  },
]
