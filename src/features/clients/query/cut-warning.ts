/** Reads from the token count of a reply whether the endpoint has cut the prompt. */
import { z } from 'zod'
import type { ModelReply } from './model.ts'

const count = z.number().catch(0)
const details = z.object({ cached_tokens: count }).catch({ cached_tokens: 0 })

/** The members of a reply's `usage` in which endpoints count the tokens of their prompt cache. */
export const cacheUsage = z.object({
  cache_read_input_tokens: count,
  cache_creation_input_tokens: count,
  prompt_tokens_details: details,
  input_tokens_details: details,
})

/** Most endpoints include the cached tokens in their count. One whose count is below them has left them out. */
export function wholeCount(counted: number, usage: z.output<typeof cacheUsage>): number {
  const cached = Math.max(
    usage.cache_read_input_tokens + usage.cache_creation_input_tokens,
    usage.prompt_tokens_details.cached_tokens,
    usage.input_tokens_details.cached_tokens,
  )
  return cached > counted ? counted + cached : counted
}

/**
 * Ollama cuts a prompt that exceeds its context without an error, so only the token count shows it. There are two signs:
 *
 * - The count is too low. Text has three to five characters per token, and this warns from seven on.
 * - The count is near a power of two, as context lengths are. This then warns from 4.5 on.
 *
 * Either can be chance, so the prompt counts as cut only if the count is both. A short prompt gets no warning.
 */
export function signsOfCut(sent: string, tokens: number): Pick<ModelReply, 'warning' | 'isPromptCut'> {
  // Escapes, indentation, rules and opaque signatures are long, but cost few tokens or none.
  const chars = sent
    .replaceAll(/\\+./g, ' ')
    .replaceAll(/(.)\1{2,40}/g, '$1')
    .replaceAll(/[\w+/=-]{200,400}/g, '').length
  const isAtContextLength = tokens > 1000 && Math.abs(tokens - 2 ** Math.round(Math.log2(tokens))) <= 4
  if (tokens <= 0 || chars < 6000 || chars / tokens < (isAtContextLength ? 4.5 : 7)) return {}
  return {
    warning: `the endpoint counted only ${tokens} prompt tokens, so it probably cut the prompt; raise its context length (OLLAMA_CONTEXT_LENGTH for Ollama) or lower query.contextCharsMax`,
    isPromptCut: isAtContextLength && chars / tokens >= 7,
  }
}
