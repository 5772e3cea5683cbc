/** Collects the problems and warnings of one stage of `apply`, so that all are reported together. */
import { problemsShownMax } from '../../config/source.ts'
import { OperatingError, type ErrorCode } from '../../model/operating-error.ts'

export class Findings {
  readonly warnings: string[] = []
  readonly #problems: string[] = []
  #code: ErrorCode | undefined

  /** The first problem decides the exit code. */
  reject(text: string, code: ErrorCode = 'bad-config'): void {
    this.#code ??= code
    this.#problems.push(text)
  }

  warn(text: string): void {
    if (!this.warnings.includes(text)) this.warnings.push(text)
  }

  throwIfAny(): void {
    if (this.#code === undefined) return
    const count = this.#problems.length
    const problems = this.#problems.slice(0, problemsShownMax)
    const heading = `nothing was changed, because of ${count === 1 ? 'a problem' : `${count} problems`}:`
    throw new OperatingError(this.#code, [heading, ...problems].join('\n  '), { details: { problems } })
  }
}

/** The lines of an error that lists its problems. */
export function problemsOf({ details, message }: OperatingError): string[] {
  const problems = details?.['problems']
  return Array.isArray(problems) && problems.length > 0 ? problems.map(String) : [message]
}
