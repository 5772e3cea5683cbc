/**
 * Converts Swagger 2 to OpenAPI 3. A document that is read again must give the same tools and send the same requests,
 * so the formats of lists, the required fields of forms and the scheme are decided here, not by the converter.
 */
import { upgradeFromTwoToThree } from '@scalar/openapi-upgrader/2.0-to-3.0'
import type { ValueStyle } from '../../../../model/server/http-api.ts'
import { membersOf, textOf, type Members } from './references.ts'

/** A form's parameter becomes a schema, so its style travels in `items`. */
const styleKey = 'x-quorate-style'
const requiredKey = 'x-quorate-required'
const styles: Readonly<Record<string, ValueStyle>> = {
  tabs: { style: 'tabDelimited', explode: false },
  commas: { style: 'form', explode: false, isImplied: true },
}

export function fromSwagger(document: Members): Members {
  // The converter edits in place, which would damage what YAML aliases share.
  const copy = mapped(document, (value) => withRequiredMark(withStyle(value)))
  // The entry's URL decides the scheme. The converter would take an operation's own for another server.
  for (const item of Object.values(membersOf(copy['paths'])))
    for (const operation of Object.values(membersOf(item))) Reflect.deleteProperty(membersOf(operation), 'schemes')
  return mapped(upgradeFromTwoToThree({ ...copy, swagger: '2.0' }), withRequiredFields)
}

function mapped(document: Members, map: (value: unknown) => unknown): Members {
  return JSON.parse(JSON.stringify(document), (_, value: unknown) => map(value)) as Members
}

/** The styles that `fromSwagger` has kept for the fields of a form's schema. */
export function keptStyles({ properties }: Members): [field: string, style: ValueStyle][] {
  return Object.entries(membersOf(properties)).flatMap(([field, schema]) => {
    const name = membersOf(membersOf(schema)['items'])[styleKey]
    return Object.entries(styles).flatMap(([each, style]): [string, ValueStyle][] =>
      each === name ? [[field, style]] : [],
    )
  })
}

function withStyle(value: unknown): unknown {
  const parameter = membersOf(value)
  const { name, type, collectionFormat, items } = parameter
  const isFormList = parameter['in'] === 'formData' && type === 'array'
  const marked = (style: string): Members => ({ ...parameter, items: { ...membersOf(items), [styleKey]: style } })
  if (collectionFormat === 'tsv') return isFormList ? marked('tabs') : { ...parameter, style: 'tabDelimited' }
  if (!isFormList || collectionFormat !== undefined) return value
  // Rails and PHP read a name such as `ids[]` only if it is repeated.
  const list = textOf(name).endsWith('[]') ? parameter : marked('commas')
  // The converter would write commas for either. It writes nothing for `tsv`, which OpenAPI 3 lacks.
  return { ...list, collectionFormat: 'tsv' }
}

/** The converter would require the whole form, also if its only required field is a credential that we supply. */
function withRequiredMark(value: unknown): unknown {
  const parameter = membersOf(value)
  if (parameter['in'] !== 'formData') return value
  return { ...parameter, required: false, [requiredKey]: Boolean(parameter['required']) }
}

function withRequiredFields(value: unknown): unknown {
  const schema = membersOf(value)
  const marks = Object.entries(membersOf(schema['properties'])).map(
    ([field, each]) => [field, membersOf(each)[requiredKey]] as const,
  )
  if (marks.every(([, mark]) => mark === undefined)) return value
  return { ...schema, required: marks.flatMap(([field, mark]) => (mark === true ? [field] : [])) }
}
