/**
 * Generates the workflows `main`, `child` and `grandchild`. They succeed whenever their servers are healthy.
 *
 * Each call tells its server its _path_, such as `/s1[7].s2/s5`: the step s5 of the child that s2 has started for the
 * item 7. A path is the same in every run, and it is also the key of `once`. No two steps have the same name.
 *
 * With zones, the loops of `main` take their items from those servers, and a key has `[ZONE:ID]` in place of `[7]`.
 */
import type { Choices } from './choices.ts'
import { marker, Zones } from './zones.ts'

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
  /** The same for a key of `once`. */
  readonly keyPrefix: string
  /** The template of the zone of the item around it. */
  readonly zone: string
  /** The template of that item's title, within `main`. */
  readonly title?: string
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
  readonly zones: Zones
  /** Whether a write may get a masked value, so that it fails until that is public. */
  writesZone = false
  readonly #choices: Choices
  #count = 0
  /** The list of the loops of `main`. */
  #items = 'inputs.ids'

  constructor(choices: Choices) {
    this.#choices = choices
    this.zones = new Zones(choices)
    const listings = this.zones.servers.length > 0 && this.#listings()
    this.#addWorkflow('main')
    Object.assign(this.workflows.main.steps, listings)
    Object.assign(this.workflows.main, this.#triggers())
  }

  /** The facts of each step on a path, outermost first. */
  along = (path: string): StepFacts[] => namesIn(path).map((name) => this.steps.get(name))

  /** The texts under which the key of this path can be stored. */
  keysOf(path: string): string[] {
    if (this.zones.servers.length === 0 || typeof this.along(path)[0].source.forEach !== 'string') return [path]
    const { zone, id } = this.zones.itemOf(Number(/\[(\d+)\]/.exec(path)?.[1] ?? 0))
    return [zone, marker].map((each) => path.replace(/\[\d+\]/, `[${each}:${id}]`))
  }

  /** The paths of the writes that a first run over these items makes. */
  writesFor(ids: number[], { steps, finally: last } = this.workflows.main, prefix = '/'): string[] {
    return Object.entries({ ...steps, ...last }).flatMap(([name, step]) => {
      if (step.when === false) return []
      const items = typeof step.forEach === 'string' ? ids : step.forEach
      return (items?.map((item) => `${prefix}${name}[${item}]`) ?? [prefix + name]).flatMap((path) => {
        if (step.steps) return this.writesFor(ids, step, `${path}.`)
        if (step.workflow) return this.writesFor(ids, this.workflows[step.workflow], `${path}/`)
        return this.steps.get(name).writes ? [path] : []
      })
    })
  }

  /** The steps that read the zones' items, themselves or in a child. */
  #listings(): object {
    const { has } = this.#choices
    const note = (name: string, source: object) => [name, this.#note(name, source, { isFinally: false, after: [] })]
    const steps = Object.fromEntries(this.zones.servers.map((name, at) => note(`s10${at}`, { tool: `list_${name}` })))
    const bodies = Object.keys(steps).map((name) => `steps.${name}.output.body`)
    const merged = `(${bodies.join(' + ')}).sortBy(x, x.n)`
    const isInChild = has('listing child', 30)
    if (isInChild) this.workflows.lister = { name: 'lister', steps, outputs: { items: `\${{ ${merged} }}` } }
    this.#items = `${isInChild ? 'steps.s102.output.items' : merged}.filter(x, x.n < size(inputs.ids))`
    return isInChild ? Object.fromEntries([note('s102', { workflow: 'lister', inputs: { at: '/s102/' } })]) : steps
  }

  #addWorkflow(name: string): void {
    const { uses, some, pick } = this.#choices
    const prefix = '${{ inputs.at }}'
    const hasZone = name !== 'main' && this.zones.servers.length > 0
    const keys = hasZone
      ? { keyPrefix: '${{ inputs.key }}', zone: '${{ inputs.zone }}' }
      : { keyPrefix: prefix, zone: '' }
    const place = { workflow: name, prefix, ...keys, depth: 0, isFinally: false, after: [] }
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
    const hasZone = isLoop && isTop && this.zones.servers.length > 0
    const number = hasZone ? `${item}.n` : item
    const zone = hasZone ? `\${{ ${item}.zone }}` : place.zone
    const index = isLoop ? `[\${{ ${number} }}]` : ''
    const path = place.prefix + name + index
    const key = place.keyPrefix + name + (hasZone ? `[${zone}:\${{ ${item}.id }}]` : index)
    const source = {
      ...this.#action(path, key, { ...place, zone, ...(hasZone && { title: `\${{ ${item}.title }}` }) }),
      ...some({ continueOnError: true }, 30),
      ...some({ when: false }, 4),
    }
    if (isLoop)
      Object.assign(source, { forEach: isTop ? this.#items : [0, 1], as: item }, some({ concurrencyMax: pick([1, 2]) }))
    if (isLoop && isTop && has('remember', 20)) source.when = `memory.seen == null || ${number} >= memory.seen`
    if (has('once', 85) && chance(isLoop ? 75 : 15)) source.once = pick([key, { key, keepMs: '90d' }])
    return this.#note(name, source, place)
  }

  #note(name: string, source, { isFinally, after }: Pick<Place, 'isFinally' | 'after'>): object {
    const writes = source.model !== undefined || (source.tool !== undefined && !/^(read|get|list_)/.test(source.tool))
    this.steps.set(name, { source, isFinally, after, writes })
    return source
  }

  #action(path: string, key: string, place: Place): object {
    const { uses, some, pick, has } = this.#choices
    const root = place.workflow === 'main' ? '${{ run.id }}' : '${{ inputs.root }}'
    const body = { path, root, run: '${{ run.id }}' }
    const inside = { ...place, prefix: `${path}.`, keyPrefix: `${key}.`, depth: place.depth + 1 }
    const child = childOf[place.workflow]
    // Many small workflows find more than a few large ones, and are easier to read.
    const mayGrow = this.#count < 7
    if (mayGrow && place.depth < 2 && uses('block', place.workflow === 'main' ? 30 : 10))
      return { steps: this.#graph(inside, pick([2, 2, 3])), ...some({ outputs: { done: true } }) }
    if (mayGrow && child !== undefined && uses(child, place.workflow === 'main' ? 45 : 10)) {
      if (!(child in this.workflows)) this.#addWorkflow(child)
      const ofZone = this.zones.servers.length > 0 && { key: `${key}/`, zone: place.zone }
      const inputs = { at: `${path}/`, root, isDenied: '${{ inputs.isDenied }}', ...ofZone }
      return { workflow: child, inputs, ...(this.#choices.chance(60) && { retry: this.#retry() }) }
    }
    if (uses('files', 5)) return this.#passFile(body, inside)
    if (uses('model', 10)) {
      const options = some({ system: 'Be brief.', schema: anyObject, turnsMax: 3, truncate: true })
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
      if (uses('api', 60)) return { tool: 'get' }
      return { ...this.#call('read', body), ...pick([{}, { until }, { pages }]) }
    }
    const isApi = uses('api', 50)
    const written = place.zone !== '' && uses('zone in a write', 40) && { zone: place.zone }
    if (written) this.writesZone = true
    const write = this.#call(isApi ? pick(['post', 'post', 'put']) : 'write', {
      ...body,
      ...written,
      title: place.title ?? '',
    })
    if (!isApi && uses('call_tool', 15))
      Object.assign(write, { tool: 'call_tool', arguments: { name: 'write', arguments: write.arguments } })
    if (place.isFinally || !has('compensate', 75) || pick([true, false])) return write
    const undone = {
      ...body,
      ...(place.zone !== '' && { zone: place.zone }),
      ...some({ receipt: '${{ size(text) }}' }, 25),
    }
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
