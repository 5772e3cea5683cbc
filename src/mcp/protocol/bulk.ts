/**
 * The values of a message that may stay bytes, because the protocol gives a node no reason to look into them. Code that
 * works on an outline (std/json/large-json.ts) sees everything else, and can tell whether `structuredContent` is an object
 * and what members it has.
 */
import type { BulkShape } from '../../std/json/json-scanner.ts'

const contents = { text: 'value', blob: 'value' } as const
const block = { text: 'value', data: 'value', resource: contents } as const

export const resultBulk: BulkShape = {
  result: { content: [block], contents: [contents], messages: [{ content: block }], structuredContent: 'members' },
}

export const argumentsBulk: BulkShape = { params: { arguments: 'members' } }
