/**
 * Two users must see the same through the cluster as with connections of their own, with each form of `server add` and
 * in both eras of MCP, except for what the reference lists. A listed difference that is gone fails the test too.
 */
import { isDeepStrictEqual } from 'node:util'
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { useFormBed } from '../../fidelity/form-bed.ts'
import { forms, isListed, listedDifferences, type Form } from '../../fidelity/forms.ts'
import { answersAll, eras, SdkUser, type Era } from '../../fidelity/sdk-user.ts'
import { subjectsOfScenarios } from '../../fidelity/subjects.ts'
import { needsSessions, userScenarios } from '../../fidelity/user-scenarios.ts'
import { fixturePath, startFixture, type FixtureProcess } from '../../fixtures/fixture-process.ts'

const add = useFormBed()
const remote = new Map<Era, FixtureProcess>()
const direct = new Map<string, Seen>()

type Seen = Map<string, unknown>

const targetOf = (era: Era, isUrl = false): string[] =>
  isUrl ? [`http://127.0.0.1:${remote.get(era).port}/mcp`] : [process.execPath, fixturePath('careful'), era]

/** Plays all scenarios. `isKnown` says which of them are expected to differ. */
async function play(
  era: Era,
  server: Era,
  connect: (user: SdkUser) => Promise<unknown>,
  isKnown: (subject: string) => boolean = () => false,
) {
  const pairOf = (capabilities: object) => ['ann', 'bob'].map((name) => new SdkUser(name, era, capabilities))
  const pairs = { able: pairOf(answersAll), formsOnly: pairOf({ elicitation: {} }), unable: pairOf({}) }
  const clients = Object.values(pairs).flat()
  const seen: Seen = new Map()
  try {
    await Promise.all(clients.map(connect))
    for (const [subject, scenario] of Object.entries(userScenarios)) {
      if (needsSessions(subject) && [era, server].includes('modern')) continue
      const result = await scenario(pairs, isKnown(subject) ? 500 : 30_000)
      // This holds whatever the table lists.
      for (const { name, heard } of clients) expect(heard.filter((text) => !text.includes(name))).toEqual([])
      seen.set(subject, { result, heard: clients.map(({ heard }) => heard.splice(0)) })
    }
  } finally {
    await Promise.all(clients.map(({ client }) => client.close()))
  }
  return seen
}

// A direct client must be of the server's era.
beforeAll(async () => {
  for (const era of eras) {
    remote.set(era, await startFixture('careful', era, 'http'))
    const [command, ...args] = targetOf(era)
    const overStdio = ({ client }: SdkUser) => client.connect(new StdioClientTransport({ command, args }))
    direct.set(`${era} stdio`, await play(era, era, overStdio))
    direct.set(`${era} URL`, await play(era, era, (user) => user.connect(targetOf(era, true)[0])))
  }
})
afterAll(() => Promise.all([...remote.values()].map((fixture) => fixture.stop())))

/** Returns what differs although the table does not list it, or the reverse. */
async function surprisesOf(form: Form, server: Era, client: Era): Promise<string[]> {
  const { name, url, keyOf, remove } = await add(form, targetOf(server, form.isUrl))
  const connect = (user: SdkUser) => user.connect(url, keyOf(user.name), name)
  const isKnown = (subject: string) => isListed(subject, form, server)
  // Without authentication, a log message is dropped only if two calls happen to overlap.
  const dependsOnTiming = (subject: string) =>
    form.isAnonymous && subject.startsWith('Log') && (server === 'modern' || isKnown(subject))
  try {
    const expected = direct.get(`${server} ${form.isUrl ? 'URL' : 'stdio'}`)
    const seen = await play(client, server, connect, isKnown)
    const surprises = [...seen]
      .filter(([subject]) => !dependsOnTiming(subject))
      .filter(([subject, actual]) => isDeepStrictEqual(actual, expected.get(subject)) === isKnown(subject))
      .map(([subject, actual]) => ({ subject, isListed: isKnown(subject), direct: expected.get(subject), actual }))
    return surprises.map((each) => JSON.stringify(each))
  } finally {
    await remove()
  }
}

for (const [name, form] of Object.entries(forms))
  for (const server of eras)
    for (const client of eras) {
      it(`${name}: a ${server} server and ${client} clients`, async () =>
        expect(await surprisesOf(form, server, client)).toEqual([]))
    }

it('plays a scenario for each row of the table, with the kinds of entry that it names', () => {
  const subjects = [...Object.keys(userScenarios), ...Object.values(subjectsOfScenarios)]
  expect(subjects).toEqual(expect.arrayContaining([...listedDifferences.keys()]))
  const kinds = Object.values(forms).flatMap((form) => form.kinds)
  expect(kinds).toEqual(expect.arrayContaining([...listedDifferences.values()].flatMap((row) => row.kinds)))
})
