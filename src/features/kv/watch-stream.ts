import { RawJson } from '../../operations/raw-json.ts'
import { EventStream } from '../../operations/streams.ts'
import type { StreamEvent } from '../../operations/streams.ts'
import type { KvWatch } from './watches.ts'

/** A watch as a stream. Every event has an id, so a client that reconnects with the last one misses nothing. */
export function watchStream(watch: KvWatch): EventStream {
  /** The next revision, as far as the client knows. */
  let reported = watch.next
  return new EventStream({
    opening: position('open', reported),
    async take() {
      const changes = await watch.take()
      reported = watch.next
      return changes.map((change) => {
        const { kind, key, revision } = change
        const value = change.kind === 'put' ? new RawJson(change.value) : undefined
        return { event: kind, id: revision, data: { key, value, revision } }
      })
    },
    idle() {
      if (watch.next <= reported) return null
      reported = watch.next
      return position('progress', reported)
    },
    close: () => watch.close(),
  })
}

function position(event: 'open' | 'progress', next: number): StreamEvent {
  return { event, id: next - 1, data: { revision: next } }
}
