import { toJsonText, type JsonText } from '../../std/json-text.ts'
import { rpcCodes, errorText } from '../../mcp/protocol/json-rpc.ts'

/** The answers to a batch of requests, which leave together: what a line can not hold is answered with an error. */
export class BatchAnswers {
  readonly #texts: string[] = []
  #length = 0

  add(id: JsonText, answer: string): void {
    const isTooLong = this.#length + answer.length > lengthMax
    const text = isTooLong ? errorText(id, tooLong) : answer
    this.#texts.push(text)
    this.#length += text.length
  }

  /** Null: nothing is answered. */
  get line(): string | null {
    return this.#texts.length === 0 ? null : `[${this.#texts.join(',')}]`
  }
}

/** Characters of all answers, but for the errors instead of them. */
const lengthMax = 64 * 1024 * 1024
const tooLong = toJsonText({
  code: rpcCodes.outcomeUnknown,
  message: `the request completed, but the batch response exceeds ${lengthMax} characters`,
  data: { code: 'outcome-unknown', retry: 'outcome-unknown' },
})
