/** Compares two transcripts of the same scenario. */
import type { Line } from './scripted-client.ts'

/**
 * Returns the differences between a direct transcript and one through the cluster, as printable lines. If both have
 * streams, each stream must have the same messages in the same order. If one uses a single channel, it must have the
 * same messages and preserve the order of each stream of the other.
 */
export function differences(direct: readonly Line[], through: readonly Line[]): string[] {
  const one = byStream(direct)
  const two = byStream(through)
  if (isSingle(one) === isSingle(two)) {
    const streams = [...new Set([...one.keys(), ...two.keys()])].sort()
    return streams.flatMap((stream) => diffOf(stream, one.get(stream) ?? [], two.get(stream) ?? []))
  }
  const sorted = diffOf('all streams', textsOf(direct).sort(), textsOf(through).sort())
  if (sorted.length > 0) return sorted
  const [wire, streams] = isSingle(one) ? [textsOf(direct), two] : [textsOf(through), one]
  return [...streams].flatMap(([stream, texts]) =>
    isSubsequence(wire, texts) ? [] : [`stream ${stream} is in another order:`, ...texts, 'than on the wire:', ...wire],
  )
}

/** Whether `texts` is a subsequence of `wire`. */
function isSubsequence(wire: readonly string[], texts: readonly string[]): boolean {
  let next = 0
  for (const text of wire) if (text === texts[next]) next += 1
  return next === texts.length
}

function byStream(lines: readonly Line[]): Map<string, string[]> {
  const streams = new Map<string, string[]>()
  for (const { stream, text } of lines) streams.set(stream, [...(streams.get(stream) ?? []), text])
  return streams
}

function isSingle(streams: ReadonlyMap<string, readonly string[]>): boolean {
  return streams.has('wire')
}

function textsOf(lines: readonly Line[]): string[] {
  return lines.map((line) => line.text)
}

function diffOf(stream: string, direct: readonly string[], through: readonly string[]): string[] {
  if (direct.length === through.length && direct.every((text, at) => text === through[at])) return []
  const render = (side: string, texts: readonly string[], others: readonly string[]): string[] =>
    texts.map((text) => `${others.includes(text) ? ' ' : '!'} ${side} ${text.length > 1500 ? shorten(text) : text}`)
  return [`stream ${stream}:`, ...render('direct ', direct, through), ...render('through', through, direct)]
}

function shorten(text: string): string {
  return `${text.slice(0, 700)}...(${text.length} characters)...${text.slice(-700)}`
}
