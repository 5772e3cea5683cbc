import { OperatingError } from '../../../../model/operating-error.ts'
import { isJson } from '../../../../std/json/json-syntax.ts'
import {
  asJsonText,
  jsonKind,
  jsonMembers,
  jsonWidth,
  sliceJson,
  toJsonText,
  type JsonText,
} from '../../../../std/json/json-text.ts'
import { RawJson } from '../../../../operations/raw-json.ts'
import type { View } from '../../../../operations/operation.ts'
import type { GatheredResource, GatheredServer, resolution } from '../operations.ts'
import { hasWords, normalize, similarity, wordsOf } from './names.ts'

/**
 * Finds the server that defines a name. An _entity_ is a resource's name, or a key in a JSON resource, such as `orders`
 * in `{"orders": {...}}`. This class indexes the entities of resources that have been read from several servers.
 *
 * An exact match beats one that differs in case or separators, which beats a typo. If none of these is found, whole
 * words of a longer name match. Among equally good matches, the order of the servers decides.
 * Nested keys such as `type` are often incidental, so they lose to every other entity of
 * that name.
 */
export class Entities {
  /** False if some nested keys exceeded the limit and were left out. */
  isComplete = true
  readonly #byName = new Map<string, Entity[]>()
  readonly #nestedByName = new Map<string, Entity[]>();

  /** `servers` is in priority order. */
  static *index(servers: readonly GatheredServer[]): Work<Entities> {
    const entities = new Entities()
    const objects: Entity[] = []
    let count = 0
    for (const [rank, { name: server, priority, resources }] of servers.entries())
      for (const resource of resources)
        for (const entity of entitiesOf(resource)) {
          if ((count += 1) > entitiesMax) throw tooManyEntities()
          const ranked = { server, priority, rank, entity }
          add(entities.#byName, ranked)
          if (entity.kind === 'key' && jsonKind(entity.value.text) === 'object') objects.push(ranked)
          if (entity.kind === 'resource' || count % batchSize === 0) yield
        }
    yield* entities.#indexNested(objects, entitiesMax - count)
    return entities
  }

  /** Breadth first, so that the deepest keys are the ones left out at the limit. `objects` grows during the loop. */
  *#indexNested(objects: Entity[], countMax: number): Work<void> {
    let count = 0
    for (const parent of objects) {
      yield
      const { name, uri, path = [name], value } = parent.entity
      const left = countMax - count
      if (jsonWidth(value.text, 0, left + 1) > left) {
        this.isComplete = false
        continue
      }
      for (const entity of keysOf(value.text, uri)) {
        const nested = { ...parent, entity: { ...entity, path: [...path, entity.name] } }
        add(this.#nestedByName, nested)
        if (path.length + 1 < keyDepthMax && jsonKind(entity.value.text) === 'object') objects.push(nested)
        if ((count += 1) % batchSize === 0) yield
      }
    }
  }

  *resolve(name: string, threshold = thresholdDefault): Work<Resolution | null> {
    const key = normalize(name)
    const groups = this.#named(key)
    if (groups.every((same) => same.length === 0)) return yield* this.#resolveInexact(key, threshold)
    return resolutionOf(
      groups.flatMap((same) =>
        same
          .map((each) => ({ ...each, score: each.entity.name === name ? 1 : normalizedScore }))
          .filter(({ score }) => score >= threshold)
          .sort((a, b) => b.score - a.score),
      ),
    )
  }

  *#resolveInexact(key: string, threshold: number): Work<Resolution | null> {
    const typos = [
      ...(yield* similar(this.#byName, key, threshold)),
      ...(yield* similar(this.#nestedByName, key, threshold)),
    ]
    if (typos.length > 0 || wordScore < threshold) return resolutionOf(typos)
    return resolutionOf([...(yield* containing(this.#byName, key)), ...(yield* containing(this.#nestedByName, key))])
  }

  /** The entities and the nested keys with a normalized name, each in the order of the servers. */
  #named(key: string): readonly (readonly Entity[])[] {
    return [this.#byName.get(key) ?? [], this.#nestedByName.get(key)?.toSorted((a, b) => a.rank - b.rank) ?? []]
  }

  /** The entities that a question mentions, in its order. Case is ignored here, so the order of the servers decides. */
  *mentionedIn(question: string): Work<Mention[]> {
    const words = wordsOf(question)
    const taken = new Set<number>()
    const found = new Map<object, { readonly mention: Mention; readonly at: number }>()
    const candidates = (yield* this.#candidates(words)).sort((a, b) => b.weight - a.weight)
    for (const { positions, mention } of candidates) {
      if (positions.some((at) => taken.has(at))) continue
      for (const at of positions) taken.add(at)
      if (!found.has(mention.entity)) found.set(mention.entity, { mention, at: positions[0] ?? 0 })
    }
    const best = [...found.values()].slice(0, mentionsMax)
    return best.sort((a, b) => a.at - b.at).map(({ mention }) => mention)
  }

  /** Every phrase that matches an entity. Long names weigh more and typos less, which settles overlaps. */
  *#candidates(words: readonly string[]): Work<Candidate[]> {
    const candidates: Candidate[] = []
    let comparisonsLeft = comparisonsMax
    for (let length = 1; length <= phraseWordsMax; length += 1)
      for (let start = 0; start + length <= words.length; start += 1) {
        yield
        const phrase = words.slice(start, start + length).join(' ')
        const key = normalize(phrase)
        if (key.length < 2) continue
        const same = this.#named(key).flatMap((group) => group.map((each) => ({ ...each, score: 1 })))
        if (same.length === 0 && (comparisonsLeft -= this.#byName.size) < 0) continue
        const best = resolutionOf(same.length > 0 ? same : yield* similar(this.#byName, key, thresholdDefault))
        if (best === null) continue
        const positions = Array.from({ length }, (_, offset) => start + offset)
        candidates.push({ positions, weight: key.length * best.score ** 2, mention: { mention: phrase, ...best } })
      }
    return candidates
  }
}

/** A long computation. It yields wherever its driver may let other work run. */
export type Work<Result> = Generator<void, Result, void>
export type Resolution = View<typeof resolution>
export type Mention = Resolution & { readonly mention: string }
type Entity = Pick<Resolution, 'server' | 'priority' | 'entity'> & { readonly rank: number }
type Scored = Entity & { readonly score: number }
type Candidate = { readonly positions: readonly number[]; readonly weight: number; readonly mention: Mention }

/** A top-level key has depth 1. The elements of arrays are data, and are not searched. */
export const keyDepthMax = 5
const thresholdDefault = 0.8
const normalizedScore = 0.99
const typoScoreMax = 0.98
const wordScore = thresholdDefault
const entitiesMax = 250_000
const batchSize = 256
const mentionsMax = 32
const phraseWordsMax = 8
/** Bounds the search for typos in one question. Correctly spelled names are always found. */
const comparisonsMax = 1_000_000

/** The first match wins. The best match of each other server is a conflict. */
function resolutionOf(matches: readonly Scored[]): Resolution | null {
  const best = new Map<string, Resolution['conflicts'][number]>()
  for (const { server, entity, priority, score } of matches)
    if (!best.has(server)) best.set(server, { server, entity, priority, score: Math.round(score * 1000) / 1000 })
  const [winner, ...conflicts] = best.values()
  return winner === undefined ? null : { ...winner, conflicts }
}

function* entitiesOf({ uri, name, contents }: GatheredResource): Generator<Resolution['entity']> {
  // Trimming also removes a byte order mark. The MIME type is ignored, because servers often label JSON as text.
  const values = contents.flatMap(({ text }): JsonText[] =>
    typeof text === 'string' ? [isJson(text.trim()) ? asJsonText(text.trim()) : toJsonText(text)] : [],
  )
  const whole = values.length > 1 ? `[${values.join(',')}]` : (values[0] ?? 'null')
  yield { name: name ?? uri, kind: 'resource', uri, value: new RawJson(asJsonText(whole)) }
  for (const json of values.filter((value) => jsonKind(value) === 'object')) {
    if (jsonWidth(json, 0, entitiesMax + 1) > entitiesMax) throw tooManyEntities()
    yield* keysOf(json, uri)
  }
}

function* keysOf(object: JsonText, uri: string): Generator<Resolution['entity']> {
  for (const [name, range] of jsonMembers(object))
    yield { name, kind: 'key', uri, value: new RawJson(sliceJson(object, range)) }
}

function add(byName: Map<string, Entity[]>, entity: Entity): void {
  const key = normalize(entity.entity.name)
  const same = byName.get(key) ?? []
  same.push(entity)
  byName.set(key, same)
}

function* similar(byName: ReadonlyMap<string, readonly Entity[]>, key: string, threshold: number): Work<Scored[]> {
  const matches: Scored[] = []
  let count = 0
  for (const [other, entities] of byName) {
    if ((count += 1) % batchSize === 0) yield
    if (Math.min(key.length, other.length) / Math.max(key.length, other.length) < threshold) continue
    const score = Math.min(typoScoreMax, similarity(key, other))
    if (score > 0 && score >= threshold) for (const each of entities) matches.push({ ...each, score })
  }
  return matches.sort((a, b) => (a.priority === b.priority && b.score - a.score) || a.rank - b.rank)
}

/** The shortest name comes first, so that `invoices` finds the table `invoices` before `old_invoices`. */
function* containing(byName: ReadonlyMap<string, readonly Entity[]>, key: string): Work<Scored[]> {
  const matches: Scored[] = []
  let count = 0
  for (const [other, entities] of byName) {
    if ((count += 1) % batchSize === 0) yield
    if (!other.includes(key)) continue
    for (const each of entities) {
      if (hasWords(each.entity.name, key)) matches.push({ ...each, score: wordScore })
      yield
    }
  }
  const byLength = (a: Entity, b: Entity): number => a.entity.name.length - b.entity.name.length
  return matches.sort((a, b) => (a.priority === b.priority && byLength(a, b)) || a.rank - b.rank)
}

const tooManyEntities = (): OperatingError =>
  new OperatingError('too-large', `the resources define over ${entitiesMax} entities; choose a domain`)
