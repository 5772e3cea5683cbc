/**
 * Makes one request of a `model` step. The run's owner executes it, and reads the conversation from the run's records.
 */
import { toText } from '../../../expressions/value.ts'
import type { Outcome } from '../../../mcp/calls/call.ts'
import type { ChosenCall, EarlierTurn, TurnReply, TurnRequest } from '../../../model/language-model/model-turn.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { parseExact } from '../../../std/json/exact-json.ts'
import { normalizedJson } from '../../../std/json/json-normalize.ts'
import { toJsonText } from '../../../std/json/json-text.ts'
import type { RunBlobs } from '../runtime/run-blobs.ts'
import type { TurnInput } from '../core/model-task.ts'
import type { Payload, Task } from '../state/records.ts'
import { enclosingOf, parseTaskKey, partKey, type PartName } from '../base/task-key.ts'
import type { RuntimeOptions, ToolCall } from '../runtime/options.ts'

type Ports = Pick<RuntimeOptions, 'state' | 'askModel' | 'tools'> & { readonly blobs: RunBlobs }
type Turn = { readonly run: string; readonly task: string; readonly call: ToolCall }
type ToolChoice = Extract<ChosenCall, { tool: string }>
type Conversation = { readonly request: TurnRequest; readonly withheldWrites: readonly ToolChoice[] }

/** The reply has the form of a tool's result. An error with the code `generation-failed` counts toward `retry`. */
export async function takeModelTurn(ports: Ports, turn: Turn, cancelled: AbortSignal): Promise<Outcome> {
  const { context, timeoutMs } = turn.call
  try {
    const { request, withheldWrites } = await conversationOf(ports, turn)
    const reply = await ports.askModel(request, { context, timeoutMs, cancelled })
    const calls = reply.calls.map((chosen) => unlessRepeated(chosen, withheldWrites))
    return { kind: 'result', result: toJsonText({ structuredContent: { ...reply, calls } }) }
  } catch (error) {
    if (cancelled.aborted) return { kind: 'cancelled' }
    if (!(error instanceof OperatingError)) throw error
    return { kind: 'rejected', error }
  }
}

/** A model sees a blocked result as an error, and may try again although the write has happened. */
function unlessRepeated(chosen: ChosenCall, withheldWrites: readonly ToolChoice[]): ChosenCall {
  if ('refusal' in chosen) return chosen
  const { id, name, tool, arguments: given } = chosen
  const isRepeat = withheldWrites.some(
    (write) => write.tool === tool && normalizedJson(write.arguments) === normalizedJson(given),
  )
  if (!isRepeat) return chosen
  return {
    id,
    name,
    arguments: given,
    refusal: 'this call has already run and is not repeated; go on without its result',
  }
}

async function conversationOf(ports: Ports, { run, task, call }: Turn): Promise<Conversation> {
  const { state, blobs } = ports
  const step = enclosingOf(task)
  const turns = parseTaskKey(task).item ?? 0
  const partOf = (name: PartName, index: number): Task | undefined =>
    state.tables.tasks.get(`${run}/${partKey(step, name, index)}`)
  const read = async (payload: Payload = '{}'): Promise<unknown> => parseExact(await blobs.text(run, payload))

  async function outcomeOf({ result, error }: Partial<Task> = {}): Promise<EarlierTurn['outcomes'][number]> {
    return error === undefined ? { result: await blobs.text(run, result ?? '{}') } : { error: error.message }
  }

  const earlier: EarlierTurn[] = []
  const withheldWrites: ToolChoice[] = []
  for (let turn = 0, calls = 0; turn < turns; turn++) {
    const { structuredContent: reply } = (await read(partOf('turn', turn)?.result)) as { structuredContent: TurnReply }
    const outcomes: EarlierTurn['outcomes'][number][] = []
    for (const chosen of reply.calls) {
      if ('refusal' in chosen) {
        outcomes.push({ error: chosen.refusal })
        continue
      }
      const part = partOf('call', calls++)
      outcomes.push(await outcomeOf(part))
      const isWithheld = part?.status === 'failed' && part.effect === 'certain'
      if (isWithheld && chosen.mayWrite && !ports.tools.isIdempotent(chosen.tool)) withheldWrites.push(chosen)
    }
    const { correction } = (await read(partOf('turn', turn + 1)?.input)) as TurnInput
    earlier.push({ reply, outcomes, correction })
  }
  const { prompt, system } = (await read(state.tables.tasks.get(`${run}/${step}`)?.input)) as Record<string, unknown>
  const { isLast } = (await read(call.arguments)) as TurnInput
  const { tools = [], schema, truncate = false } = call.model ?? {}
  const request = { prompt: toText(prompt), system: toText(system), tools, schema, truncate, earlier, isLast }
  return { request, withheldWrites }
}
