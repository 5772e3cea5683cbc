/** Converts Swagger 2 to OpenAPI 3, and keeps the formats of lists that the converter would lose. */
import { upgradeFromTwoToThree } from '@scalar/openapi-upgrader/2.0-to-3.0'
import type { ValueStyle } from '../../../../model/server/http-api.ts'
import { membersOf, textOf, type Members } from './references.ts'

/** A form's parameter becomes a schema, so its style travels in `items`. */
const styleKey = 'x-quorate-style'
const styles: Readonly<Record<string, ValueStyle>> = {
  tabs: { style: 'tabDelimited', explode: false },
  commas: { style: 'form', explode: false, isImplied: true },
}

export function fromSwagger(document: Members): Members {
  // The converter edits in place, which would damage what YAML aliases share.
  const copy = JSON.parse(JSON.stringify(document), (_, value: unknown) => withStyle(value)) as Members
  return upgradeFromTwoToThree({ ...copy, swagger: '2.0' })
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
  // Rails and PHP read a name such as `ids[]` only if it is repeated.
  return isFormList && collectionFormat === undefined && !textOf(name).endsWith('[]') ? marked('commas') : value
}
