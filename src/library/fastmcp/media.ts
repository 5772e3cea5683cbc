/** Content blocks from images and audio. */
import { readFile } from 'node:fs/promises'
import { describeError } from '../../model/operating-error.ts'
import { proxiedFetch } from '../../net/http-client/proxied-fetch.ts'
import type { AudioContent, ImageContent } from './types.ts'

export type MediaSource = { buffer: Uint8Array } | { path: string } | { url: string; timeoutMs?: number }

export const MEDIA_FETCH_TIMEOUT_MS = 30_000
const downloadBytesMax = 256 * 1024 * 1024

/** The media type is detected from the bytes. Default: `image/png`. */
export async function imageContent(source: MediaSource): Promise<ImageContent> {
  return { type: 'image', ...(await encode(source, 'image', 'image/png')) }
}

/** The media type is detected from the bytes. Default: `audio/mpeg`. */
export async function audioContent(source: MediaSource): Promise<AudioContent> {
  return { type: 'audio', ...(await encode(source, 'audio', 'audio/mpeg')) }
}

async function encode(
  source: MediaSource,
  kind: string,
  fallback: string,
): Promise<{ data: string; mimeType: string }> {
  const bytes = await load(source).catch((cause: unknown) => {
    throw new Error(`cannot load the ${kind}: ${describeError(cause)}`, { cause })
  })
  const { fileTypeFromBuffer } = await import('file-type')
  const detected = (await fileTypeFromBuffer(bytes))?.mime
  const isSvg = kind === 'image' && /^\s*(?:<[?!][^>]*>\s*)*<svg[\s/>]/.test(bytes.toString('utf8', 0, 1024))
  return { data: bytes.toString('base64'), mimeType: isSvg ? 'image/svg+xml' : (detected ?? fallback) }
}

async function load(source: MediaSource): Promise<Buffer> {
  if ('url' in source) return download(source.url, source.timeoutMs ?? MEDIA_FETCH_TIMEOUT_MS)
  if ('path' in source) return readFile(source.path)
  if ('buffer' in source) return Buffer.from(source.buffer)
  throw new TypeError('pass { url }, { path } or { buffer }')
}

async function download(url: string, timeoutMs: number): Promise<Buffer> {
  const signal = AbortSignal.timeout(timeoutMs)
  try {
    const response = await proxiedFetch(url, signal)
    if (!response.ok) {
      await response.body?.cancel()
      throw new Error(`the server answered with status ${response.status}`)
    }
    const chunks: Uint8Array[] = []
    let length = 0
    for await (const chunk of (response.body ?? []) as AsyncIterable<Uint8Array>) {
      length += chunk.length
      if (length > downloadBytesMax) throw new Error(`it is larger than ${downloadBytesMax} bytes`)
      chunks.push(chunk)
    }
    return Buffer.concat(chunks)
  } catch (error) {
    throw signal.aborted ? new Error(`the download timed out after ${timeoutMs} ms`) : error
  }
}
