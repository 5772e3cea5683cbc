/** Keeps the values of a test run in memory, under the size limit of one value of a real run. */
import { withinBudget } from '../../../expressions/value.ts'
import { stringifyJson } from '../../../std/json/json-budget.ts'
import { toPayload } from '../runtime/run-blobs.ts'
import type { EnginePorts } from '../core/ports.ts'
import { ValueReader } from '../core/value-reader.ts'
import { outputOf } from '../core/values.ts'

type MemoryValues = Pick<EnginePorts, 'store' | 'read' | 'output' | 'cached' | 'takeWork'>

export function memoryValues(): MemoryValues {
  const texts = new Map<string, string>()
  const cache = new Map<string, unknown>()
  const values: MemoryValues = {
    store(value) {
      const text = withinBudget(() => stringifyJson(value))
      const payload = toPayload(text)
      if (typeof payload !== 'string') texts.set(payload.hash, text)
      return payload
    },
    read(payload) {
      if (typeof payload === 'string') return new ValueReader().parse(payload)
      return values.cached(payload.hash, () => values.read(texts.get(payload.hash) ?? 'null'))
    },
    output(result) {
      const build = (): unknown => outputOf(values.read(result))
      return typeof result === 'string' ? build() : values.cached(`${result.hash}.output`, build)
    },
    cached(key, build) {
      if (!cache.has(key)) cache.set(key, build(values))
      return cache.get(key)
    },
    takeWork: () => 0,
  }
  return values
}
