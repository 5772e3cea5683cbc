/** One request of a workflow's `model` step to the language model, and its reply. The engine stores the replies. */

export type TurnRequest = {
  readonly prompt: string
  readonly system: string
  /** Public names. */
  readonly tools: readonly string[]
  readonly schema: Readonly<Record<string, unknown>> | undefined
  /** Tool results may be shortened. */
  readonly truncate: boolean
  readonly earlier: readonly EarlierTurn[]
  /** The model must answer now. */
  readonly isLast: boolean
}

export type EarlierTurn = {
  readonly reply: TurnReply
  /** One for each of its calls: the JSON text of the tool's result, or why there is none. */
  readonly outcomes: readonly ({ readonly result: string } | { readonly error: string })[]
  /** What was wrong with its answer. */
  readonly correction: string | undefined
}

export type TurnReply = {
  readonly text: string
  readonly calls: readonly ChosenCall[]
  /** Such as that the endpoint seems to have cut the prompt. */
  readonly warning?: string | undefined
  /** The provider's own form of the reply, which it needs back. */
  readonly providerMessage?: unknown
}

/** `name` is the model's name for the tool, and `arguments` the text of a JSON object. */
export type ChosenCall = { readonly id: string; readonly name: string; readonly arguments: string } & (
  | { readonly tool: string; readonly mayWrite: boolean }
  | { readonly refusal: string }
)
