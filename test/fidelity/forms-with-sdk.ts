/** Compares what two users of the official SDK see through the cluster and with connections of their own. */
import { isDeepStrictEqual } from 'node:util'
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio'
import { afterAll, expect } from 'vitest'
import { fixturePath, startFixture, type FixtureProcess } from '../fixtures/fixture-process.ts'
import type { AddServer } from './form-bed.ts'
import { isListed, type Form } from './forms.ts'
import { answersAll, SdkUser, type Era } from './sdk-user.ts'
import { needsSessions, userScenarios } from './user-scenarios.ts'

type Seen = Map<string, unknown>

const remotes = new Map<Era, Promise<FixtureProcess>>()
const direct = new Map<string, Promise<Seen>>()

afterAll(() => Promise.all([...remotes.values()].map(async (remote) => (await remote).stop())))

async function targetOf(era: Era, isUrl = false): Promise<string[]> {
  if (!isUrl) return [process.execPath, fixturePath('careful'), era]
  const { port } = await remotes.getOrInsertComputed(era, () => startFixture('careful', era, 'http'))
  return [`http://127.0.0.1:${port}/mcp`]
}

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

/** A direct client must be of the server's era. */
function seenDirectly(era: Era, isUrl = false): Promise<Seen> {
  return direct.getOrInsertComputed(`${era} ${isUrl ? 'URL' : 'stdio'}`, async () => {
    const [target, ...args] = await targetOf(era, isUrl)
    return play(era, era, (user) =>
      isUrl ? user.connect(target) : user.client.connect(new StdioClientTransport({ command: target, args })),
    )
  })
}

/** Returns what differs although the table does not list it, or the reverse. */
export async function surprisesOf(add: AddServer, form: Form, server: Era, client: Era): Promise<string[]> {
  const { name, url, keyOf, remove } = await add(form, await targetOf(server, form.isUrl))
  const connect = (user: SdkUser) => user.connect(url, keyOf(user.name), name)
  const isKnown = (subject: string) => isListed(subject, form, server)
  // Without authentication, a log message is dropped only if two calls happen to overlap.
  const dependsOnTiming = (subject: string) =>
    form.isAnonymous && subject.startsWith('Log') && (server === 'modern' || isKnown(subject))
  try {
    const expected = await seenDirectly(server, form.isUrl)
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
