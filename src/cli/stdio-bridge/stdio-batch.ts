import { toJsonText, type JsonText } from '../../std/json/json-text.ts'
import { rpcCodes, errorText } from '../../mcp/protocol/json-rpc.ts'

/** Collects the responses to a batch, which are sent as one line. A response that does not fit becomes an error. */
export class BatchAnswers {
  readonly #texts: string[] = []
  #length = 0

  add(id: JsonText, answer: string): void {
    const isTooLong = this.#length + answer.length > lengthMax
    const text = isTooLong ? errorText(id, tooLong) : answer
    this.#texts.push(text)
    this.#length += text.length
  }

  /** Null if there are no responses. */
  get line(): string | null {
    return this.#texts.length === 0 ? null : `[${this.#texts.join(',')}]`
  }
}

/** The total length of the responses in characters, not counting the errors that replace them. */
const lengthMax = 64 * 1024 * 1024
const tooLong = toJsonText({
  code: rpcCodes.outcomeUnknown,
  message: `the request completed, but the batch response exceeds ${lengthMax} characters`,
  data: { code: 'outcome-unknown', retry: 'outcome-unknown' },
})
