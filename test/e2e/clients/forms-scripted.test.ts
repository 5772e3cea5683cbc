/**
 * Plays the byte-exact scenarios of fidelity.test.ts with each form of `server add`. Each client is another user, and
 * each scenario gets a new server. A scenario must differ from a direct connection exactly if the reference says so.
 */
import { setTimeout as wait } from 'node:timers/promises'
import { describe, it } from 'vitest'
import { callScenarios, overlappingQuestions } from '../../fidelity/call-scenarios.ts'
import { differences } from '../../fidelity/compare.ts'
import { useFormBed, users } from '../../fidelity/form-bed.ts'
import { forms, isListed, type Form } from '../../fidelity/forms.ts'
import { call, heard, type Scenario } from '../../fidelity/script.ts'
import { sessionScenarios } from '../../fidelity/session-scenarios.ts'
import { subjectsOfScenarios } from '../../fidelity/subjects.ts'
import { play, type Target } from '../../fidelity/targets.ts'
import { HttpWire, StdioWire } from '../../fidelity/wires.ts'
import { fixturePath, startFixture, type FixtureProcess } from '../../fixtures/fixture-process.ts'

const add = useFormBed()
const command = [process.execPath, fixturePath('scripted'), 'stdio'] as const
/** A scenario that differs may wait for a message that never comes. */
const patienceMs = 4000

/** A personal server announces its lists when it has connected an account. */
const firstCall: Scenario = { name: 'the first call', run: async (open) => call(await open(), '1', [heard]) }

/** Returns the differences from a direct connection. */
async function compare(scenario: Scenario, form: Form, isKnown: boolean): Promise<string[]> {
  const remotes: FixtureProcess[] = []
  const startRemote = async () =>
    `http://127.0.0.1:${remotes[remotes.push(await startFixture('scripted', 'http')) - 1].port}/mcp`
  const directUrl = form.isUrl && (await startRemote())
  const connect = (events) => (directUrl ? new HttpWire(directUrl, events) : new StdioWire(command, events))
  // Roots and progress tokens would differ in most scenarios, and so hide other differences. Each has its own.
  const withRoots = { ...form, flags: [...form.flags, '--set', 'roots=client'] }
  const { name, url, keyOf, update, remove } = await add(withRoots, form.isUrl ? [await startRemote()] : command)
  const through = (names: string[]): Target => ({
    name: 'the cluster',
    connect: (events) => new HttpWire(`${url}/${name}`, events, keyOf(names.shift())),
  })
  try {
    if (subjectsOfScenarios[scenario.name] !== 'Progress tokens') await update('--set', 'timeoutMaxMs=null')
    if (form.isPersonal) await play(firstCall, through(users.slice(0, 1)))
    const expected = await play(scenario, { name: 'the server', connect })
    const compared = play(scenario, through([...users])).then(
      (actual) => expected.flatMap((lines, client) => differences(lines, actual[client] ?? [])),
      (error) => [error.message],
    )
    return await Promise.race([compared, wait(isKnown ? patienceMs : 100_000, ['it did not end'], { ref: false })])
  } finally {
    await remove()
    await Promise.all(remotes.map((remote) => remote.stop()))
  }
}

describe.each(Object.entries(forms))('%s', (_name, form) => {
  const needsOwnSession = ({ name }) => form.kinds.includes('shared URL') && name === overlappingQuestions('equal').name
  const scenarios = [...callScenarios, ...sessionScenarios]
    .filter(({ overStreams }) => form.isUrl || !overStreams)
    .map((scenario) => (needsOwnSession(scenario) ? overlappingQuestions('distinct') : scenario))
  for (const scenario of scenarios)
    it.concurrent(`plays ${scenario.name}`, async ({ expect }) => {
      const isKnown = isListed(subjectsOfScenarios[scenario.name], form)
      const found = await compare(scenario, form, isKnown)
      expect(found.length > 0, found.join('\n') || 'the listed difference is gone').toBe(isKnown)
    })
})
