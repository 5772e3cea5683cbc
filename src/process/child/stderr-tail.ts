/** The most recent stderr lines of one server on this node. They survive restarts of the server. */
export class StderrTail {
  readonly #lines: (StderrLine & { readonly mask: Mask })[] = []
  #characters = 0
  #sequence = 0

  /** Masking waits until a line is read: a noisy server's lines mostly never are. */
  add(text: string, at: number, mask: Mask, isPrivate = false): void {
    this.#sequence += 1
    this.#lines.push({ sequence: this.#sequence, at, text, mask, ...(isPrivate && { isPrivate }) })
    this.#characters += text.length
    while (this.#lines.length > stderrLinesMax || this.#characters > charactersMax)
      this.#characters -= this.#lines.shift()?.text.length ?? 0
  }

  after(sequence: number): readonly StderrLine[] {
    return this.#lines
      .filter((line) => line.sequence > sequence)
      .map(({ mask, ...line }) => ({ ...line, text: mask(line.text) }))
  }
}

type Mask = (text: string) => string

export type StderrLine = {
  readonly sequence: number
  readonly at: number
  readonly text: string
  /** The process belongs to one principal, so the line may quote its calls or its account. */
  readonly isPrivate?: true
}

export const stderrLinesMax = 1000
const charactersMax = 256 * 1024
