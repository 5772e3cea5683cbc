/** Reduces a client's capabilities to the kinds of questions that it can answer, so that similar clients compare equal. */
import { toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { objectAt, patched } from '../../protocol/modern.ts'

export type AnswerAbilities = {
  /** Equal for equal abilities, such as `form,sampling`. There are 19 different ones. */
  readonly name: string
  /** The members of a client's capabilities that declare them. */
  readonly capabilities: Readonly<Record<'elicitation' | 'sampling', JsonText | undefined>>
}

/** Null if the client declares neither elicitation nor sampling. */
export function answerAbilitiesOf(capabilities: JsonText): AnswerAbilities | null {
  const declared = (capability: string, features: readonly string[]): string[] | undefined =>
    objectAt(capabilities, capability) && features.filter((feature) => objectAt(capabilities, capability, feature))
  const named = declared('elicitation', ['form', 'url'])
  // Before MCP had modes of elicitation, the empty object stood for forms.
  const modes = named?.length === 0 ? ['form'] : named
  const sampling = declared('sampling', ['context', 'tools'])
  if (modes === undefined && sampling === undefined) return null
  return {
    name: [...(modes ?? []), ...(sampling ? ['sampling', ...sampling] : [])].join(),
    capabilities: { elicitation: modes && declarationOf(modes), sampling: sampling && declarationOf(sampling) },
  }
}

/** What a server with `questions: false` is told of a client. */
export function withoutQuestions(capabilities: JsonText): JsonText {
  return patched(capabilities, { elicitation: undefined, sampling: undefined })
}

function declarationOf(features: readonly string[]): JsonText {
  return toJsonText(Object.fromEntries(features.map((feature) => [feature, {}])))
}
