/** The programs behind the simulated cluster. They record their effects outside it, where the checks read them. */
import type { ProcessRecord } from './history.ts'
import { slowStartMs } from './options.ts'
import type { Stage } from './stage.ts'
import type { ScriptedProcess } from './world/scripted-server.ts'

const readOnly = { annotations: { readOnlyHint: true } }
/** The registry's latest release, except while somebody asks for an update. */
export const unwantedRelease = '0'

/**
 * The end of a large result. It depends on the text before it, and has characters that JSON escapes or UTF-8 widens.
 */
export const paddingOf = (text: string): string => `\n${`"€${text.slice(0, 24)}\\`.repeat(8000)}`

export const versionOf = ({ link }: ScriptedProcess): string =>
  link.kind === 'http' ? new URL(link.url).pathname.slice(1) : link.env.VERSION

/**
 * `put` adds a word to a box, and `get` lists a box. Boxes are in the volume, at the HTTP server, or else in memory.
 * Each answer names its process.
 */
export function boxes(stage: Stage) {
  const remote = new Map()
  const installedOn = new Map()
  const definitions = new Map<unknown, number>()
  return async (process: ScriptedProcess) => {
    const { link, machine, files } = process
    const name = process.server.replace('-spare', '')
    const options = stage.server(name)
    const random = stage.cluster.random.fork()
    const record = recordOf(process, definitions)
    const serial = stage.processes.push(record) - 1
    const given = link.kind === 'http' ? link.url : `${link.env.VERSION} ${link.args.join(' ')}`
    const credential = link.headers?.['x-credential'] ?? link.env?.CREDENTIAL
    if (given.includes('operator')) stage.sights.push({ mark: 'the operator', text: credential })
    if (given.includes('bad') && (/bad-on-(\w+)/.exec(given)?.[1] ?? machine.id) === machine.id)
      throw new Error('unknown version')
    if (options.start === 'one-machine' && !installedOn.has(name)) installedOn.set(name, machine.id)
    if ((installedOn.get(name) ?? machine.id) !== machine.id) throw new Error('this machine lacks the program')
    record.startedAt = stage.cluster.time.elapsed
    await process.sleep(options.start === 'slow' ? slowStartMs : 100)

    const memory = link.kind === 'http' ? remote : new Map()
    const read = (box) => (files ? files.read(box) : memory.get(`${name}/${box}`)) ?? ''
    const write = (box, text) => (files ? files.write(box, text) : memory.set(`${name}/${box}`, text))
    const tool = (run) => async (input) => {
      if (input.word) stage.sends.push({ word: input.word, node: machine.id, at: stage.cluster.time.elapsed })
      const isUnlucky = stage.areFlawsOn && random.below(40) === 0
      if (options.flaw === 'slow-calls') await process.sleep(random.below(1200))
      const answer = input.askedAs && (await talkTo(process, input.askedAs, random))
      const isUnconfirmed = answer === 'cancel' || (input.isStep && answer === 'refused')
      if (isUnconfirmed) stage.hasDismissedQuestion = true
      if (input.waitMs) await process.sleep(input.waitMs)
      // A tool reports a question without an answer as a success.
      if (isUnconfirmed) return `dismissed @${serial}`
      if (answer === 'unanswerable' || answer === 'refused')
        stage.unanswerable.push({ mark: input.askedAs, canAnswer: input.canAnswer })
      const text = `ok @${serial} ${credential.split('secret-of-')[1] ?? ''} ${run(input)}`
      // Events must also meet calls that have had their effect, but not their answer.
      if (options.flaw !== 'slow-calls' && random.below(3) === 0) await process.sleep(random.below(900))
      if (isUnlucky && options.flaw === 'crashes') process.exit(1, 'out of memory')
      if (isUnlucky && options.flaw === 'hangs') {
        process.isHung = true
        await process.sleep(12_000)
        process.isHung = false
      }
      return input.isLarge ? text + paddingOf(text) : text
    }
    const put = ({ box, word }) => {
      stage.effects.push(word)
      stage.storedAt.set(word, stage.cluster.time.elapsed)
      write(box, `${read(box)} ${word}`)
      stage.moments.emit(stage.approvedAt.has(word) ? 'approved-write' : 'write-unanswered', machine)
      return word
    }
    return {
      tools: { put: tool(put), get: tool(({ box }) => read(box)) },
      listings: { get: readOnly, ...(options.hint === 'false' && { put: readOnly }) },
      stopMs: options.stop === 'slow' ? 1500 : 5,
    }
  }
}

/**
 * Sends a log message and sometimes a question, which both name the caller, and returns the answer. Some log messages
 * come after the call has ended, in another user's call.
 */
async function talkTo(process: ScriptedProcess, mark: string, random): Promise<string | undefined> {
  const log = (): void =>
    process.send({ method: 'notifications/message', params: { level: 'error', data: `a log message for ${mark}` } })
  if (random.below(2) === 0) log()
  else void process.sleep(random.below(3000)).then(log)
  if (random.below(4) > 0) return undefined
  if (process.clientCapabilities['elicitation'] === undefined) return 'unanswerable'
  const asked = process.ask('elicitation/create', { message: `a question for ${mark}` })
  const response = await Promise.race([asked, process.sleep(500)])
  return response?.error ? 'refused' : response?.result.action
}

function recordOf(process: ScriptedProcess, definitions: Map<unknown, number>): ProcessRecord {
  const { server, machine, link, options, openedAt, packageRelease } = process
  // The processes of one launched definition share the function that reads its settings.
  if (!definitions.has(options.latest)) definitions.set(options.latest, definitions.size)
  return {
    server,
    node: machine.id,
    version: versionOf(process),
    definition: definitions.get(options.latest),
    isUnwanted: packageRelease === unwantedRelease,
    owner: options.server.account,
    volume: link.env?.QUORATE_VOLUME?.split('/').at(-1),
    openedAt,
    get closedAt() {
      return process.closedAt
    },
    get exitedAt() {
      return process.exitedAt
    },
  }
}

/** The HTTP server of the sagas and the schedule. All its tools are idempotent. */
export function ledger(stage: Stage) {
  return (process: ScriptedProcess) => ({
    tools: {
      book({ entry }) {
        stage.ledger.push({ tool: 'book', entry })
        stage.moments.emit('step-unanswered', process.machine)
        return process.sleep(60).then(() => 'booked')
      },
      cancel({ entry }) {
        stage.ledger.push({ tool: 'cancel', entry })
        stage.moments.emit('undo-unanswered', process.machine)
        return process.sleep(60).then(() => 'cancelled')
      },
      tick({ run, scheduledAt }) {
        stage.ledger.push({ tool: 'tick', entry: scheduledAt, run })
        stage.lastTickAt = stage.cluster.time.elapsed
        return 'ticked'
      },
      fail() {
        throw new Error('sold out')
      },
    },
  })
}
