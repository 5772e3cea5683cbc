/**
 * Plays the byte-exact scenarios of fidelity.test.ts with a form of `server add`. Each client is another user, and each
 * scenario gets a new server.
 */
import { setTimeout as wait } from 'node:timers/promises'
import { fixturePath, startFixture } from '../fixtures/fixture-process.ts'
import { callScenarios, overlappingQuestions } from './call-scenarios.ts'
import { differences } from './compare.ts'
import { users, type AddServer } from './form-bed.ts'
import type { Form } from './forms.ts'
import { call, heard, type Scenario } from './script.ts'
import type { Line } from './scripted-client.ts'
import { sessionScenarios } from './session-scenarios.ts'
import { subjectsOfScenarios } from './subjects.ts'
import { play, type Target } from './targets.ts'
import { HttpWire, StdioWire } from './wires.ts'

const command = [process.execPath, fixturePath('scripted'), 'stdio'] as const
/** A scenario that differs may wait for a message that never comes. */
const patienceMs = 4000
const direct = new Map<string, Promise<readonly Line[][]>>()

/** A personal server announces its lists when it has connected an account. */
const firstCall: Scenario = { name: 'the first call', run: async (open) => call(await open(), '1', [heard]) }

export function scenariosOf(form: Form): Scenario[] {
  const needsOwnSession = ({ name }) => form.kinds.includes('shared URL') && name === overlappingQuestions('equal').name
  return [...callScenarios, ...sessionScenarios]
    .filter(({ overStreams }) => form.isUrl || !overStreams)
    .map((scenario) => (needsOwnSession(scenario) ? overlappingQuestions('distinct') : scenario))
}

async function startRemote() {
  const remote = await startFixture('scripted', 'http')
  return { url: `http://127.0.0.1:${remote.port}/mcp`, [Symbol.asyncDispose]: () => remote.stop() }
}

/** The transcripts depend only on the transport, so all forms share them. */
function playDirectly(scenario: Scenario, isUrl = false): Promise<readonly Line[][]> {
  return direct.getOrInsertComputed(`${scenario.name} ${isUrl ? 'URL' : 'stdio'}`, async () => {
    await using remote = isUrl ? await startRemote() : null
    const connect = (events) => (remote ? new HttpWire(remote.url, events) : new StdioWire(command, events))
    return await play(scenario, { name: 'the server', connect })
  })
}

/** Returns the differences from a direct connection. `isKnown` says that some are expected. */
export async function differencesOf(
  add: AddServer,
  scenario: Scenario,
  form: Form,
  isKnown: boolean,
): Promise<string[]> {
  await using remote = form.isUrl ? await startRemote() : null
  // Roots and progress tokens would differ in most scenarios, and so hide other differences. Each has its own.
  const withRoots = { ...form, flags: [...form.flags, '--set', 'roots=client'] }
  const { name, url, keyOf, update, remove } = await add(withRoots, remote ? [remote.url] : command)
  const through = (names: string[]): Target => ({
    name: 'the cluster',
    connect: (events) => new HttpWire(`${url}/${name}`, events, keyOf(names.shift())),
  })
  try {
    if (subjectsOfScenarios[scenario.name] !== 'Progress tokens') await update('--set', 'timeoutMaxMs=null')
    if (form.isPersonal) await play(firstCall, through(users.slice(0, 1)))
    const expected = await playDirectly(scenario, form.isUrl)
    const compared = play(scenario, through([...users])).then(
      (actual) => expected.flatMap((lines, client) => differences(lines, actual[client] ?? [])),
      (error) => [error.message],
    )
    return await Promise.race([compared, wait(isKnown ? patienceMs : 100_000, ['it did not end'], { ref: false })])
  } finally {
    await remove()
  }
}
