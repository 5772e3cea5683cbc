/**
 * Generates the workflows `main`, `child` and `grandchild`. They succeed whenever their servers are healthy.
 *
 * Each call tells its server its _path_, such as `/s1[7].s2/s5`: the step s5 of the child that s2 has started for the
 * item 7. A path is the same in every run, and it is also the key of `once`. No two steps have the same name.
 */
import type { Choices } from './choices.ts'

/** What the checks know about a step. */
export type StepFacts = {
  readonly source
  readonly isFinally: boolean
  /** The steps that it or a block around it waits for, directly or not. */
  readonly after: readonly string[]
  readonly writes: boolean
}

type Place = {
  readonly workflow: string
  /** The template of the path up to here. */
  readonly prefix: string
  readonly depth: number
  readonly isFinally: boolean
  readonly after: readonly string[]
}

const childOf = { main: 'child', child: 'grandchild' }
const anyObject = { type: 'object' }

export const inputsFor = (ids: number[], isDenied = false) => ({ ids, isDenied, at: '/', root: '' })
export const namesIn = (path: string): string[] => path.match(/s\d+/g) ?? []

export class Definitions {
  /** Children come before their parents. */
  readonly workflows = {}
  readonly steps = new Map<string, StepFacts>()
  readonly #choices: Choices
  #count = 0

  constructor(choices: Choices) {
    this.#choices = choices
    this.#addWorkflow('main')
    Object.assign(this.workflows.main, this.#triggers())
  }

  /** The facts of each step on a path, outermost first. */
  along = (path: string): StepFacts[] => namesIn(path).map((name) => this.steps.get(name))

  /** The paths of the writes that a first run over these items makes. */
  writesFor(ids: number[], { steps, finally: last } = this.workflows.main, prefix = '/'): string[] {
    return Object.entries({ ...steps, ...last }).flatMap(([name, step]) => {
      if (step.when === false) return []
      const items = step.forEach === 'inputs.ids' ? ids : step.forEach
      return (items?.map((item) => `${prefix}${name}[${item}]`) ?? [prefix + name]).flatMap((path) => {
        if (step.steps) return this.writesFor(ids, step, `${path}.`)
        if (step.workflow) return this.writesFor(ids, this.workflows[step.workflow], `${path}/`)
        return this.steps.get(name).writes ? [path] : []
      })
    })
  }

  #addWorkflow(name: string): void {
    const { uses, some, pick } = this.#choices
    const place = { workflow: name, prefix: '${{ inputs.at }}', depth: 0, isFinally: false, after: [] }
    const steps = this.#graph(place, pick(name === 'main' ? [1, 2, 3, 4] : [1, 2, 2, 3]))
    const last = uses('finally', 60) && { finally: this.#graph({ ...place, isFinally: true, depth: 1 }, 1) }
    const options = some({
      inputs: anyObject,
      outputs: { at: '${{ inputs.at }}' },
      concurrencyMax: pick([1, 3]),
      concurrency: { max: pick([1, 2]), ...some({ key: '${{ inputs.at }}' }) },
      ownSession: true,
    })
    this.workflows[name] = { name, steps, ...last, ...options }
  }

  #triggers(): object {
    const { has, some, pick } = this.#choices
    const timing = some({ timezone: 'Etc/UTC', overlap: 'skip', paused: false })
    const delivery = some({ key: 'body.ids', when: 'size(body.ids) > 0', inputs: '${{ body }}' })
    return {
      ...some({
        schedule: { cron: '*/15 * * * * *', inputs: inputsFor([0, 1]), ...timing },
        webhook: { verify: 'token', ...delivery },
        expose: pick([true, { waitMs: 500 }]),
        timeoutMs: pick([2000, 20_000]),
      }),
      ...(has('remember', 20) && { concurrency: { max: 1 }, remember: { seen: '${{ size(inputs.ids) }}' } }),
    }
  }

  #graph(place: Place, count: number): object {
    const steps = {}
    for (let index = 0; index < count; index++) {
      const dependsOn = Object.keys(steps).filter(() => this.#choices.chance(70))
      const after = [...place.after, ...dependsOn.flatMap((other) => [other, ...this.steps.get(other).after])]
      const name = `s${this.#count++}`
      steps[name] = Object.assign(this.#step(name, { ...place, after }), dependsOn.length > 0 && { dependsOn })
    }
    return steps
  }

  #step(name: string, place: Place): object {
    const { has, uses, some, pick, chance } = this.#choices
    const isTop = place.workflow === 'main' && place.depth === 0
    const isLoop = isTop ? chance(55) : uses('inner loop', 10)
    const item = `of_${name}`
    const path = `${place.prefix}${name}${isLoop ? `[\${{ ${item} }}]` : ''}`
    const source = { ...this.#action(path, place), ...some({ continueOnError: true }, 30), ...some({ when: false }, 4) }
    if (isLoop)
      Object.assign(
        source,
        { forEach: isTop ? 'inputs.ids' : [0, 1], as: item },
        some({ concurrencyMax: pick([1, 2]) }),
      )
    if (isLoop && isTop && has('remember', 20)) source.when = `memory.seen == null || ${item} >= memory.seen`
    if (has('once', 85) && chance(isLoop ? 75 : 15)) source.once = pick([path, { key: path, keepMs: '90d' }])
    return this.#note(name, source, place)
  }

  #note(name: string, source, { isFinally, after }: Place): object {
    const writes = source.model !== undefined || (source.tool !== undefined && !['read', 'get'].includes(source.tool))
    this.steps.set(name, { source, isFinally, after, writes })
    return source
  }

  #action(path: string, place: Place): object {
    const { uses, some, pick, has } = this.#choices
    const root = place.workflow === 'main' ? '${{ run.id }}' : '${{ inputs.root }}'
    const body = { path, root, run: '${{ run.id }}' }
    const inside = { ...place, prefix: `${path}.`, depth: place.depth + 1 }
    const child = childOf[place.workflow]
    // Many small workflows find more than a few large ones, and are easier to read.
    const mayGrow = this.#count < 7
    if (mayGrow && place.depth < 2 && uses('block', place.workflow === 'main' ? 30 : 10))
      return { steps: this.#graph(inside, pick([2, 2, 3])), ...some({ outputs: { done: true } }) }
    if (mayGrow && child !== undefined && uses(child, place.workflow === 'main' ? 45 : 10)) {
      if (!(child in this.workflows)) this.#addWorkflow(child)
      const inputs = { at: `${path}/`, root, isDenied: '${{ inputs.isDenied }}' }
      return { workflow: child, inputs, ...(this.#choices.chance(60) && { retry: this.#retry() }) }
    }
    if (uses('files', 5)) return this.#passFile(body, inside)
    if (uses('model', 10)) {
      const options = some({ system: 'Be brief.', schema: anyObject, turnsMax: 3 })
      const prompt = `${path} ${root} ${body.run}`
      return { model: { prompt, tools: ['write'], ...options }, ...some({ onUnknown: 'fail' }) }
    }
    if (uses('steps without a call', 20)) {
      const request = some({ message: 'Go on?', schema: anyObject })
      const approval = {
        ...request,
        schema: anyObject,
        ...some({ data: { n: 1 }, roles: ['operator'], allowSelf: false }),
      }
      return pick([{ approval }, { approval }, { signal: request }, { sleepMs: pick([10, 1500]) }, { value: 1 }])
    }
    if (uses('reads', 20)) {
      const until = { condition: 'text.contains("ready")', intervalMs: 100, maxPolls: 50 }
      const pages = { items: '[page]', while: 'page < 2', next: { page: '${{ page }}' }, max: 5 }
      if (uses('api', 30)) return { tool: 'get' }
      return { ...this.#call('read', body), ...pick([{}, { until }, { pages }]) }
    }
    const isApi = uses('api', 50)
    const write = this.#call(isApi ? pick(['post', 'post', 'put']) : 'write', body)
    if (!isApi && uses('call_tool', 15))
      Object.assign(write, { tool: 'call_tool', arguments: { name: 'write', arguments: write.arguments } })
    if (place.isFinally || !has('compensate', 75) || pick([true, false])) return write
    const undone = { ...body, ...some({ receipt: '${{ size(text) }}' }, 25) }
    return { ...write, compensate: this.#call(isApi ? 'delete' : 'undo', undone) }
  }

  /** A block whose first step writes a file for the second. */
  #passFile(body: object, place: Place): object {
    const [first, second] = [`s${this.#count++}`, `s${this.#count++}`]
    const call = (name: string) => this.#call('write', { ...body, path: place.prefix + name, dir: '${{ step.dir }}' })
    const reader = { ...call(second), files: { in: { given: `\${{ steps.${first}.files.made }}` } } }
    return {
      steps: {
        [first]: this.#note(first, { ...call(first), files: { out: ['made'] } }, place),
        [second]: this.#note(second, reader, { ...place, after: [...place.after, first] }),
      },
    }
  }

  #call(tool: string, body: object): object {
    const { some, pick } = this.#choices
    const forPolicies = some({ isHeld: true, isDenied: '${{ inputs.isDenied }}' }, 12)
    const options = some({
      retry: this.#retry(),
      timeoutMs: pick([4000, 10_000]),
      idempotent: true,
      onUnknown: 'fail',
      failWhen: 'text.contains("declined")',
    })
    return {
      tool,
      arguments: { body: { ...body, ...forPolicies } },
      ...options,
      ...some({ resources: { gpu: 1 } }, 10),
    }
  }

  #retry(): object {
    return this.#choices.some({ maxAttempts: 2, delayMs: 700, factor: 1, delayMaxMs: 1000, when: 'attempt < 2' })
  }
}
