/** The `gather`, `llm` and `query` sections. */
import { z } from 'zod'
import { filled, flag, oneOf, optionalText, structure, textList, textMap, wholeNumber } from '../keys.ts'
import { targetHeaders } from './http-target.ts'

const duration = { unit: 'ms', min: 1, max: 3_600_000 }
const attempts = { default: 3, unit: 'attempts', min: 1, max: 10 }
const toolPatterns = { ...filled, expected: 'a list of public tool names or patterns, for example [sql__*]' }

export const gatherSection = z.strictObject({
  timeoutMs: wholeNumber({ default: 5000, ...duration, about: 'time for one server, including retries' }),
  concurrency: wholeNumber({ default: 10, unit: 'servers', min: 1, max: 1000, about: 'servers read at once' }),
  maxAttempts: wholeNumber({ ...attempts, about: 'attempts for each list or read' }),
  bytesMax: wholeNumber({
    default: 32 * 1024 * 1024,
    unit: 'bytes',
    min: 1024,
    max: 60 * 1024 * 1024,
    about: 'total size of one gather',
  }),
})

export const llmSection = z
  .strictObject({
    baseUrl: optionalText({
      about: 'base URL of an OpenAI-compatible API',
      expected: 'an http or https URL without credentials, for example http://127.0.0.1:11434/v1',
      test: (url) => /^https?:\/\/[^/@]+(?:\/|$)/i.test(url) && URL.canParse(url),
    }),
    api: optionalText<'chat-completions' | 'responses'>({
      about: 'the API to use; chat-completions unless baseUrl ends in /responses',
      ...oneOf(['chat-completions', 'responses']),
    }),
    model: optionalText({ about: 'name of the model', ...filled }),
    apiKey: optionalText({
      about: 'bearer token for the API',
      expected: 'a key without spaces or line breaks',
      test: (key) => /^[\x21-\x7e]*$/.test(key),
    }),
    headers: textMap({ about: 'further headers of each request', ...targetHeaders }),
    parameters: structure(z.record(z.string(), z.unknown()).default({}), {
      about: 'further fields of each request',
      expected: 'a map, for example {temperature: 0}',
    }),
    timeoutMs: wholeNumber({ default: 120_000, ...duration, about: 'time for one request to the model' }),
    maxAttempts: wholeNumber({ ...attempts, about: 'attempts for each request to the model' }),
  })
  .superRefine((llm, context) => {
    if ((llm.baseUrl ?? llm.model ?? llm.apiKey) === null) return
    for (const key of ['baseUrl', 'model'] as const)
      if (llm[key] === null)
        context.addIssue({ code: 'custom', path: [key], message: 'is required to use a model; there is no default' })
  })

export const querySection = z.strictObject({
  allowTools: textList({ about: 'tools offered to the model although they are not read-only', ...toolPatterns }),
  denyTools: textList({ about: 'tools never offered to the model', ...toolPatterns }),
  trustAnnotations: flag({ default: true, about: "accept a server's readOnlyHint as a read-only mark" }),
  toolsMax: wholeNumber({ default: 64, unit: 'tools', min: 1, max: 128, about: 'tools offered to the model' }),
  descriptionCharsMax: wholeNumber({
    default: 4000,
    unit: 'characters',
    min: 100,
    max: 100_000,
    about: "size of a tool's description",
  }),
  roundsMax: wholeNumber({ default: 8, unit: 'rounds', min: 1, max: 100, about: 'model replies in one query' }),
  contextCharsMax: wholeNumber({
    default: 120_000,
    unit: 'characters',
    min: 6000,
    max: 4_000_000,
    about: 'size of the conversation with the model',
  }),
  timeoutMs: wholeNumber({ default: 300_000, ...duration, about: 'time for all rounds of one query' }),
})
