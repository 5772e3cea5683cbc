/** Tests a model the way a query uses it, with generated data: a prompt of full size, a tool call, and its result. */
import { randomBytes } from 'node:crypto'
import { OperatingError } from '../../../model/operating-error.ts'
import type { OperationContext, View } from '../../../operations/operation.ts'
import { quoted } from '../../../operations/validation.ts'
import { toJsonText } from '../../../std/json/json-text.ts'
import { Conversation, type ConversationOptions } from './conversation.ts'
import { portableSchema } from './core/portable-schema.ts'
import { buildPrompt, truncate } from './core/prompt.ts'
import type { Model } from './model.ts'
import type { queryCheck } from './operations.ts'
import type { OfferedTool } from './toolbox.ts'

export async function checkModel(
  { model, limits, clock, log }: Pick<ConversationOptions, 'model' | 'limits' | 'clock' | 'log'>,
  context: Pick<OperationContext, 'signal' | 'progress'>,
): Promise<Report> {
  const code = randomBytes(4).toString('hex')
  const prompt = promptOf(Math.min(promptCharsMax, Math.floor(limits.contextCharsMax / 3)))
  const seen: Observations = { promptChars: prompt.length, code, replies: 0, wasCalled: false }
  let steps = 0
  const observed: Model = async (request) => {
    const last = request.messages.at(-1)
    if (last?.role === 'tool' && last.isError) seen.rejection = last.text
    const reply = await model(request)
    seen.replies += 1
    if (typeof reply === 'object') seen.warning ??= reply?.warning
    return reply
  }
  const conversation = new Conversation({
    model: observed,
    tools: [toolOf(Math.min(limits.descriptionCharsMax, limits.contextCharsMax / 6))],
    // One spare round lets the model correct its arguments.
    limits: { ...limits, roundsMax: 3 },
    clock,
    log,
    progress: (message) => context.progress({ progress: (steps += 1), message }),
    callTool() {
      seen.wasCalled = true
      return Promise.resolve(toJsonText({ content: [{ type: 'text', text: `The tracking code is ${code}.` }] }))
    },
  })
  const end = await conversation.run(prompt, context.signal).then(
    ({ answer }) => answer,
    (error: unknown) => {
      if (error instanceof OperatingError && error.code === 'generation-failed') return error
      throw error
    },
  )
  const checks = checksOf(seen, end)
  return { ok: checks.every(({ ok }) => ok), checks }
}

type Report = View<typeof queryCheck.output>
type Check = Report['checks'][number]
type Observations = {
  readonly promptChars: number
  readonly code: string
  replies: number
  wasCalled: boolean
  warning?: string | undefined
  /** Why the model's latest invalid call was rejected. */
  rejection?: string
}

/** Keeps the price of a check low where `query.contextCharsMax` is large. */
const promptCharsMax = 40_000
const toolName = 'get_tracking_code'

/** `end` is the model's answer, or why there is none. */
function checksOf(seen: Observations, end: string | Error): Check[] {
  const { promptChars, code, replies, wasCalled, warning, rejection } = seen
  const failure = typeof end === 'string' ? null : end.message
  const answer = typeof end === 'string' ? quoted(end) : ''
  if (replies === 0) return [{ name: 'request', ok: false, detail: failure ?? '' }]
  const first: Check[] = [
    { name: 'request', ok: true, detail: 'the model accepted a request with a tool' },
    {
      name: 'context',
      ok: warning === undefined,
      detail: warning ?? `no sign that ${promptChars} characters were cut`,
    },
  ]
  if (!wasCalled && rejection !== undefined) {
    const detail = `the model made no valid call (${truncate(rejection, 300)}); ${failure ?? 'choose a more capable model'}`
    return [...first, { name: 'tool-call', ok: false, detail }]
  }
  if (!wasCalled) {
    const cause = String(end).includes(toolName)
      ? "the model wrote the call as text; turn on the endpoint's tool call parser"
      : 'the model answered without calling the tool; choose a model that supports tools'
    return [...first, { name: 'tool-call', ok: false, detail: failure ?? `${cause}; it said ${answer}` }]
  }
  const ok = typeof end === 'string' && end.toLowerCase().includes(code)
  const detail = ok ? "the answer has the tool's result" : (failure ?? `the answer lacks the tool's result: ${answer}`)
  return [
    ...first,
    { name: 'tool-call', ok: true, detail: 'the model called the tool with valid arguments' },
    { name: 'tool-result', ok, detail },
  ]
}

function promptOf(charsMax: number): string {
  const rows = Array.from({ length: charsMax / 30 }, (_, at) => `shelf ${at} holds ${(at * 37) % 91} boxes of paper`)
  const resources = [{ uri: 'check://stock', contents: [{ text: rows.join('; ') }] }]
  const servers = [{ name: 'check', priority: 0, domains: [], capabilities: [], durationMs: 0, resources }]
  return buildPrompt('What is the tracking code of order 4711?', { entities: [], servers }, charsMax).text
}

/** The description has the largest size that a query may send, and the schema has parts that need adapting. */
function toolOf(descriptionChars: number): OfferedTool {
  const inputSchema = {
    type: 'object',
    properties: { order: { type: ['integer', 'string'] }, labels: { type: 'array' } },
    required: ['order'],
  }
  const description = 'Returns the tracking code of an order.'.padEnd(descriptionChars, ' It changes nothing.')
  const definition = { name: toolName, description, inputSchema: portableSchema(inputSchema) }
  return { publicName: toolName, isReadOnly: true, inputSchema, definition }
}
