/** What tools, prompts and resources return. Text stays text, and only inert media types are shown as media. */
import type { VNode } from 'preact'
import { formatBytes } from '../core/format.ts'
import { objectOf, stringOf, type JsonObject } from '../core/json.ts'
import { Code } from './layout.tsx'

/** `block` is a content block or the contents of a resource. */
export function ContentBlock({ block }: { block: JsonObject }): VNode {
  if (block.type === 'resource') return <ContentBlock block={{ ...objectOf(block.resource), type: undefined }} />
  const mimeType = stringOf(block.mimeType)
  const data = stringOf(block.data ?? block.blob)
  const source = `data:${mimeType};base64,${data}`
  if (data && /^image\/(?:png|jpeg|gif|webp)$/.test(mimeType)) return <img src={source} alt="Returned by the server" />
  if (data && /^audio\/[\w-]+$/.test(mimeType)) return <audio src={source} controls />
  if (typeof block.blob !== 'string') return <Code value={typeof block.text === 'string' ? block.text : block} />
  const name = stringOf(block.uri).split('/').at(-1) || 'resource'
  return (
    <a href={`data:application/octet-stream;base64,${data}`} download={name}>
      Download {name} ({formatBytes(Math.floor(data.replaceAll('=', '').length * 0.75))})
    </a>
  )
}
