/** The programs behind the simulated cluster. They record their effects outside it, where the checks read them. */
import type { Stage } from './stage.ts'
import type { ScriptedProcess } from './world/scripted-server.ts'

export const slowStartMs = 4000
const readOnly = { annotations: { readOnlyHint: true } }
/** The registry's latest release, except while somebody asks for an update. */
export const unwantedRelease = '0'

/** The end of a large result. It depends on the text before it, and has characters that JSON escapes or UTF-8 widens. */
export const paddingOf = (text: string): string => `\n${`"€${text.slice(0, 24)}\\`.repeat(8000)}`

export const versionOf = ({ link }: ScriptedProcess): string =>
  link.kind === 'http' ? new URL(link.url).pathname.slice(1) : link.env.VERSION

/**
 * `put` adds a word to a box, and `get` lists a box. Boxes are in the volume, at the HTTP server, or else in memory. Each answer
 * names its process.
 */
export function boxes(stage: Stage) {
  const remote = new Map()
  const installedOn = new Map()
  return async (process: ScriptedProcess) => {
    const { link, machine, files } = process
    const name = process.server.replace('-spare', '')
    const options = stage.server(name)
    const random = stage.cluster.random.fork()
    const serial = stage.processes.push(process) - 1
    const given = link.kind === 'http' ? link.url : `${link.env.VERSION} ${link.args.join(' ')}`
    const credential = link.headers?.['x-credential'] ?? link.env?.CREDENTIAL
    if (given.includes('operator')) stage.sights.push({ mark: 'the operator', text: credential })
    if (process.packageRelease === unwantedRelease && !hasRetriedInstall(stage, name))
      stage.cluster.violate('effects', `${name} runs a release that nobody has asked for`)
    if (given.includes('bad') && (/bad-on-(\w+)/.exec(given)?.[1] ?? machine.id) === machine.id)
      throw new Error('unknown version')
    if (options.start === 'one-machine' && !installedOn.has(name)) installedOn.set(name, machine.id)
    if ((installedOn.get(name) ?? machine.id) !== machine.id) throw new Error('this machine lacks the program')
    if (process.server === name && (options.exclusive || options.volume || options.userVolumes))
      requireAlone(stage, process)
    await process.sleep(options.start === 'slow' ? slowStartMs : 100)

    const memory = link.kind === 'http' ? remote : new Map()
    const read = (box) => (files ? files.read(box) : memory.get(`${name}/${box}`)) ?? ''
    const write = (box, text) => (files ? files.write(box, text) : memory.set(`${name}/${box}`, text))
    const tool = (run) => async (input) => {
      const isUnlucky = stage.areFlawsOn && random.below(40) === 0
      if (options.flaw === 'slow-calls') await process.sleep(random.below(1200))
      if (input.waitMs) await process.sleep(input.waitMs)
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
      return word
    }
    return {
      tools: { put: tool(put), get: tool(({ box }) => read(box)) },
      listings: { get: readOnly, ...(options.hint === 'false' && { put: readOnly }) },
      stopMs: options.stop === 'slow' ? 1500 : 5,
    }
  }
}

/** An install that somebody has asked for may fail, and succeed only after the registry has moved on. */
function hasRetriedInstall({ cluster }: Stage, server: string): boolean {
  const jobsWith = (wanted: string) =>
    cluster.lines.flatMap(({ event, fields }) => (event === wanted && fields.server === server ? [fields.job] : []))
  return jobsWith('package-install-ended').some((job) => jobsWith('package-install-failed').includes(job))
}

const directoryOf = ({ link }: ScriptedProcess) => link.env.QUORATE_VOLUME?.split('/').at(-1)

/**
 * A frozen node cannot stop its server. One that is cut off may keep a volume's server, and one that thaws may finish its start,
 * because the commits are fenced.
 */
function requireAlone({ cluster, troubles }: Stage, process: ScriptedProcess): void {
  if (process.files && troubles.within(100, ['freeze'], process.machine.id)) return
  const other = cluster
    .processesOf(process.server)
    // Users' volumes, and the directories of processes that serve nobody, have names of their own.
    .filter((each) => directoryOf(each) === directoryOf(process))
    .find(
      (each) =>
        each !== process && !troubles.within(5000, process.files ? ['freeze', 'cut'] : ['freeze'], each.machine.id),
    )
  if (other !== undefined)
    cluster.violate(
      'exclusive',
      `${process.server} starts on ${process.machine.id} while it runs on ${other.machine.id}`,
    )
}

/** The HTTP server of the sagas and the schedule. All its tools are idempotent. */
export function ledger(stage: Stage) {
  return (process: ScriptedProcess) => ({
    tools: {
      book: ({ entry }) => (stage.bookings.add(entry), process.sleep(60).then(() => 'booked')),
      cancel({ entry }) {
        const later = entry.replace('room', 'seat')
        if (stage.bookings.delete(entry) && stage.bookings.has(later))
          stage.cluster.violate('workflows', `a saga has cancelled its ${entry} before its ${later}`)
        return process.sleep(60).then(() => 'cancelled')
      },
      tick({ run, scheduledAt }) {
        if ((stage.ticks.get(scheduledAt) ?? run) !== run)
          stage.cluster.violate('workflows', `the schedule has started two runs for ${scheduledAt}`)
        stage.ticks.set(scheduledAt, run)
        stage.lastTickAt = stage.cluster.time.elapsed
        return 'ticked'
      },
      fail() {
        throw new Error('sold out')
      },
    },
  })
}
