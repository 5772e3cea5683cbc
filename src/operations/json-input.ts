/** Builds the input of an operation from JSON text, within the shared budget. Raw fields stay text and cost nothing. */
import { OperatingError } from '../model/operating-error.ts'
import { refusingOverBudget } from '../model/over-budget.ts'
import { parseExact } from '../std/json/exact-json.ts'
import {
  exactNumberLimit,
  jsonBudget,
  JsonLimitError,
  measureJson,
  refuseFarTooManyValues,
} from '../std/json/json-budget.ts'
import { jsonMembers, jsonWidth, sliceJson, type JsonText } from '../std/json/json-text.ts'
import type { Operation } from './operation.ts'
import { RawJson } from './raw-json.ts'

export type JsonField = readonly [name: string, text: JsonText]

/** No operation has nearly as many. */
const fieldsMax = 200

/** Call this first. It allows any text if the operation has raw fields, whose values do not count. */
export function refuseTooManyValues({ rawFields = [] }: Operation, subject: string, text: string): void {
  if (rawFields.length === 0) refusingOverBudget(subject, () => refuseFarTooManyValues(text))
}

/** The members of a JSON object. */
export function jsonFields(object: string): JsonField[] {
  if (jsonWidth(object, 0, fieldsMax + 1) > fieldsMax)
    throw new OperatingError('bad-request', `the input exceeds the limit of ${fieldsMax} fields`)
  return Array.from(jsonMembers(object), ([name, range]) => [name, sliceJson(object, range)])
}

/** Returns how many values parsing the fields would build. Throws if they are over the budget. */
export function measureFields({ rawFields = [] }: Operation, fields: readonly JsonField[]): number {
  let values = 0
  for (const [name, text] of fields) {
    if (rawFields.includes(name)) continue
    refusingOverBudget(name.slice(0, 100), () => {
      values += measureJson(text)
      if (values > jsonBudget.values + fieldsMax) throw new JsonLimitError('values', jsonBudget.values)
    })
  }
  return values
}

/** Call `measureFields` first. */
export function parseFields(
  { rawFields = [], exactNumbers }: Operation,
  fields: readonly JsonField[],
): [string, unknown][] {
  const countExact = exactNumberLimit()
  const parse = (name: string, text: string): unknown =>
    exactNumbers === true
      ? refusingOverBudget(name.slice(0, 100), () => parseExact(text, countExact))
      : JSON.parse(text)
  return fields.map(([name, text]) => [name, rawFields.includes(name) ? new RawJson(text) : parse(name, text)])
}
