import { expect, it } from 'vitest'
import { note, withTeam } from './team.ts'

const steps = { a: note('first'), b: { sleepMs: '8s', dependsOn: 'a' }, c: { ...note('second'), dependsOn: 'b' } }
const slow = { expose: { waitMs: '3s' }, steps, outputs: { word: '${{ inputs.?word.orValue("done") }}' } }

async function call({ send }, who, tool, given = {}, options?) {
  const { body } = await send(who, `POST /tools/workflows__${tool}/call`, { arguments: given }, options)
  return body.result ?? body
}

it("answers in time, and gives the result to the run's own caller on any node", () =>
  withTeam({ nodes: 3 }, async (team) => {
    const { cluster, must, listed, notes, toolsOf } = team
    expect((await must('ana', 'PUT /workflows/w', slow)).warnings).toEqual([])
    await must('ana', 'PUT /workflows/ask', { expose: { waitMs: '1h' }, steps: { a: { approval: {} } } })
    await listed('workflows__ask_result')
    await cluster.time.sleep(2000)
    expect(await toolsOf('ned')).toEqual(['s__note', 'workflows__w', 'workflows__w_result'])
    const first = await call(team, 'ned', 'w')
    const { runId, status } = JSON.parse(first.content[0].text)
    expect([first.isError, status]).toEqual([undefined, 'waiting'])
    expect((await call(team, 'ned', 'w_result', { runId })).structuredContent.message).toContain('still running')
    expect((await call(team, 'ned', 'w_result', { runId })).structuredContent).toEqual({ word: 'done' })
    expect(notes).toEqual(['first', 'second'])

    const asked = (await call(team, 'cy', 'ask')).structuredContent
    expect(asked.waitsFor).toBe('approver')
    for (const [who, id] of [
      ['cy', runId],
      ['admin', runId],
      ['cy', asked.runId],
    ])
      expect((await call(team, who, 'w_result', { runId: id })).content[0].text).toContain('not found')
    await must('ana', `POST /runs/${asked.runId}/reject`)
    expect((await call(team, 'cy', 'ask_result', asked)).isError).toBe(true)
  }))

it('outlives a cancelled call, whereas expose: true warns, cancels and says why', () =>
  withTeam({}, async (team) => {
    const { must, listed, reach, runs } = team
    await must('ana', 'PUT /workflows/w', slow)
    expect((await must('ana', 'PUT /workflows/tied', { steps, expose: true })).warnings.join()).toContain('waitMs')
    await listed('workflows__tied')
    await call(team, 'cy', 'w', {}, { timeoutMs: 1000 })
    await reach((await runs())[0].id, 'succeeded')
    await call(team, 'cy', 'tied', {}, { timeoutMs: 5000 })
    expect((await reach((await runs())[0].id, 'cancelled')).error.code).toBe('call-cancelled')
  }))

it('serves the result tool with the first in a group, but no real workflow of its name', () =>
  withTeam({ config: { groups: { desk: { tools: { go: { tool: 'workflows__w' } } } } } }, async (team) => {
    const { cluster, must, send, listed } = team
    const inGroup = () =>
      cluster.machines[0].parts.catalog
        .current()
        .groups.get('desk')
        .tools.entries.map(({ name }) => name)
    const real = { expose: true, steps: { a: note('real') } }
    await must('ana', 'PUT /workflows/w', slow)
    await listed('workflows__w_result')
    expect(inGroup()).toEqual(['go', 'w_result'])
    expect((await send('ana', 'PUT /workflows/w_result', real)).status).toBe(409)
    expect((await must('ana', 'POST /workflows/w_result/validate', real)).valid).toBe(false)

    await must('ana', 'PUT /workflows/w', { ...slow, expose: true })
    await must('ana', 'PUT /workflows/w_result', real)
    await call(team, 'ned', 'w_result')
    await cluster.time.sleep(5000)
    expect((await call(team, 'ned', 'w_result')).error.code).toBe('denied')
    expect([inGroup(), team.notes]).toEqual([['go'], []])
    await call(team, 'cy', 'w_result')
    expect(team.notes).toEqual(['real'])
    expect((await send('ana', 'PUT /workflows/w', slow)).status).toBe(409)
  }))

it("checks a fetched result as the first tool's, and does not evaluate the start again", () => {
  const policies = [
    { name: 'words', tools: ['workflows__*'], when: 'arguments.word == "no"', deny: 'not this word' },
    { name: 'scan', tools: ['workflows__w'], when: 'arguments.word != ""', check: { tool: 's__guard', on: 'result' } },
  ]
  return withTeam({ config: { policies } }, async (team) => {
    await team.must('ana', 'PUT /workflows/w', { ...slow, outputs: { word: '${{ inputs.word }}ified' } })
    await team.listed('workflows__w_result')
    async function fetched(word) {
      const { runId } = (await call(team, 'cy', 'w', { word })).structuredContent
      await team.reach(runId, 'succeeded')
      return JSON.stringify(await call(team, 'cy', 'w_result', { runId }))
    }
    expect(await fetched('ver')).toContain('verified')
    const withheld = await fetched('class')
    expect(withheld).toContain('scan')
    expect(withheld).not.toContain('classified')
  })
})

it("gives a policy's check the outputs of its guard, and never a status", () => {
  const policies = [{ name: 'ask', tools: ['s__note'], check: { tool: 'workflows__guard' } }]
  return withTeam({ config: { policies } }, async ({ must, send, listed, notes }) => {
    const guard = { expose: { waitMs: 0 }, steps: { a: { sleepMs: 100 } }, outputs: { decision: 'allow' } }
    await must('admin', 'PUT /workflows/guard', guard)
    await listed('workflows__guard')
    await send('cy', 'POST /tools/s__note/call', { arguments: { text: 'allowed' } })
    expect(notes).toEqual(['allowed'])
  })
})
