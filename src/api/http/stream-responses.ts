/** Writes event streams and byte streams to a client, no faster than the client reads them. */
import type { ServerResponse } from 'node:http'
import type { Clock, Timer } from '../../std/clock.ts'
import { asJsonText, jsonLine } from '../../std/json/json-text.ts'
import { RawJson, stringifyJson } from '../../operations/raw-json.ts'
import type { ByteSource, EventFeed, StreamEvent } from '../../operations/streams.ts'
import { writeAtPace } from './outgoing.ts'

export type StreamTarget = {
  readonly outgoing: ServerResponse
  readonly clock: Clock
  /** Logs a failure and returns its JSON error body. */
  readonly report: (error: unknown) => string
}

const keepAliveMs = 15_000

/** Server-Sent Events. A failure ends the stream with an `error` event. */
export async function sendEvents(feed: EventFeed, { outgoing, clock, report }: StreamTarget): Promise<void> {
  let timer: Timer | undefined
  const scheduleKeepAlive = (): void => {
    timer = clock.after(keepAliveMs, () => {
      scheduleKeepAlive()
      // The client has not even read the previous write.
      if (outgoing.writableNeedDrain) outgoing.destroy()
      else outgoing.write(eventText(feed.idle?.()))
    })
  }
  outgoing.once('close', () => {
    timer?.cancel()
    feed.close()
  })
  try {
    outgoing.writeHead(200, {
      'content-type': 'text/event-stream',
      'cache-control': 'no-store, no-transform',
      'x-content-type-options': 'nosniff',
      'x-accel-buffering': 'no',
    })
    if (outgoing.req.method === 'HEAD') return
    outgoing.write(eventText(feed.opening))
    while (!outgoing.destroyed) {
      scheduleKeepAlive()
      const events = await feed.take()
      timer?.cancel()
      if (events.length === 0) break
      await writeAtPace(outgoing, events.map(eventText).join(''), clock)
    }
  } catch (error) {
    outgoing.write(eventText({ event: 'error', data: new RawJson(asJsonText(report(error))) }))
  } finally {
    timer?.cancel()
    feed.close()
    outgoing.end()
  }
}

function eventText(message: StreamEvent | null | undefined): string {
  if (message === null || message === undefined) return ': keep-alive\n\n'
  const { event, id, data } = message
  const idLine = id === undefined ? '' : `id: ${jsonLine(String(id))}\n`
  return `${idLine}event: ${jsonLine(event)}\ndata: ${jsonLine(stringifyJson(data))}\n\n`
}

/** A failure closes the connection, so the client receives fewer bytes than Content-Length announced. */
export async function sendBytes(source: ByteSource, { outgoing, clock, report }: StreamTarget): Promise<void> {
  try {
    outgoing.writeHead(200, {
      'content-type': 'application/octet-stream',
      'content-length': source.bytes,
      'cache-control': 'no-store',
      'x-content-type-options': 'nosniff',
    })
    if (outgoing.req.method !== 'HEAD') {
      for await (const part of source.parts) {
        await writeAtPace(outgoing, part, clock)
        if (outgoing.destroyed) return
      }
    }
    outgoing.end()
  } catch (error) {
    report(error)
    outgoing.destroy()
  } finally {
    source.close()
  }
}
