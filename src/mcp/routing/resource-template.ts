import { UriTemplate } from '@modelcontextprotocol/sdk/shared/uriTemplate.js'

/**
 * Matches a URI against resource templates (RFC 6570). Both are untrusted, and each match runs a regular expression
 * that may backtrack. A template that could exceed the remaining step budget counts as no match.
 */
export class TemplateMatcher {
  readonly #uri: string
  readonly #shared: MatchBudget | undefined
  #stepsLeft = matchStepsMax

  constructor(uri: string, shared?: MatchBudget) {
    this.#uri = uri
    this.#shared = shared
  }

  matches(template: string): boolean {
    const uri = this.#uri
    if (this.#shared?.spend(stepsPerLook) === false) return false
    const literal = template.indexOf('{')
    if (literal === -1) return template === uri
    if (!uri.startsWith(template.slice(0, literal))) return false
    const steps = stepsAtMost(template, uri.length - literal)
    const isAffordable = steps <= this.#stepsLeft
    if (this.#shared?.spend(stepsPerCompilation + (isAffordable ? steps : 0)) === false || !isAffordable) return false
    this.#stepsLeft -= steps
    try {
      return new UriTemplate(template).match(uri) !== null
    } catch {
      return false
    }
  }
}

/** The work that all URIs of one message may take together. */
export class MatchBudget {
  #stepsLeft = 2 * matchStepsMax

  get isExhausted(): boolean {
    return this.#stepsLeft < 0
  }

  /** False once the budget is used up. */
  spend(steps: number): boolean {
    return (this.#stepsLeft -= steps) >= 0
  }
}

const stepsPerLook = 10
const stepsPerCompilation = 1000

/** The budget for matching one URI against all templates. */
const matchStepsMax = 10_000_000

/**
 * An upper bound on backtracking: `length^n / n!`, where n expressions compete for the same characters. A simple
 * expression stops at `/`, so it competes only within its path segment. Reserved and query expressions compete with
 * all.
 */
function stepsAtMost(template: string, length: number): number {
  const expressions = template.match(/\{[^}]*\}/g) ?? []
  const reachFar = expressions.some((expression) => /^\{[+#?&./]/.test(expression) || expression.includes('*'))
  const competing = reachFar
    ? expressions.length
    : 1 +
      template
        .split('/')
        .map((segment) => (segment.match(/\{/g)?.length ?? 0) - 1)
        .reduce((sum, extra) => sum + Math.max(0, extra), 0)
  let steps = 1
  for (let n = 1; n <= competing; n += 1) steps = (steps * length) / n
  return Math.max(steps, length)
}
