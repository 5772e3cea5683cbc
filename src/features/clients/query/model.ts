/**
 * The language model behind queries and `model` steps. It is called once per round, and returns either tool calls or
 * the answer.
 */
export type Model = (request: ModelRequest) => ModelReply | string | Promise<ModelReply | string>

export type ModelRequest = {
  /** Instructions. Those of a query hold no text from users or servers. */
  readonly system: string
  /** The first message holds the resources, the resolved entities and the question. */
  readonly messages: readonly ModelMessage[]
  /** So many characters at the start of the first message recur in other queries, and are worth caching. */
  readonly sharedChars?: number | undefined
  readonly tools: readonly ModelTool[]
  /** `none` in the last round: the model must answer. */
  readonly toolChoice: 'auto' | 'none'
  readonly signal: AbortSignal
  /** The time until the query or the step stops waiting. */
  readonly timeLeftMs?: () => number
  /** Reports a failed attempt that another one follows. If the time runs out, the error includes this reason. */
  readonly onRetry?: (reason: string) => void
}

/** All text of a request that the model has not written itself. */
export function givenText({ system, messages }: ModelRequest): string {
  return [system, ...messages.filter(({ role }) => role !== 'assistant').map(({ text }) => text)].join('\n')
}

export type ModelTool = {
  readonly name: string
  readonly description: string
  readonly inputSchema: Readonly<Record<string, unknown>>
}

export type ModelMessage =
  | { readonly role: 'user'; readonly text: string }
  | {
      readonly role: 'assistant'
      readonly text: string
      /** `arguments` is the text of a JSON object. */
      readonly toolCalls: readonly { readonly id: string; readonly name: string; readonly arguments: string }[]
      /** As in the reply that this message records. */
      readonly providerMessage?: unknown
    }
  | { readonly role: 'tool'; readonly toolCallId: string; readonly text: string; readonly isError: boolean }

export type ModelReply = {
  readonly text?: string | null | undefined
  readonly toolCalls?: readonly ModelToolCall[] | undefined
  /** The model reached its token limit. The query fails, and none of this reply's calls run. */
  readonly truncated?: boolean | undefined
  /** The provider's own form of this reply, as JSON data. It comes back unchanged in later rounds. */
  readonly providerMessage?: unknown
  /** Added to the warnings of the query. */
  readonly warning?: string | undefined
  /** The model has seen only a part of the prompt, as `warning` says. A model step fails, unless it has `truncate`. */
  readonly isPromptCut?: boolean | undefined
}

/** `arguments` is an object or its JSON text. */
export type ModelToolCall = {
  readonly id?: string | null | undefined
  readonly name: string
  readonly arguments?: unknown
}
