/** What the last release has, and this one lacks. The changelog gives the upgrade step for each that a program could use. */
export const retiredNames: readonly { reason: string; names: string[] }[] = [
  {
    reason: 'Every node that can connect stores its calls.',
    names: ['field call.list output.gaps[].reason: =older-release'],
  },
  {
    reason: 'A shared server has one process, so nothing tries a second one.',
    names: [
      'route /v1/servers/{}/probe: POST',
      'operation POST /v1/servers/{}/probe: server.probe',
      'field server.probe input: name',
      'field server.probe output: failure',
      'log event: upstream-allows-one-process',
      'log event: upstream-asks-questions',
    ],
  },
  {
    reason: 'Users share a process only if the entry says so.',
    names: ['log event: servers-shared-by-default', 'log event: upstream-shared-by-principals'],
  },
  { reason: 'A cancelled call restarts no process.', names: ['log event: volume-call-stuck'] },
]

/** `includes` is a part of the example's text. */
export const retiredExamples: readonly { reason: string; includes: string }[] = [
  { reason: 'No cluster can be held below the level of the last release.', includes: 'featureLevelMax: 11' },
]
