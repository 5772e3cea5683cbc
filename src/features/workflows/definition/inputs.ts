/** Validates run inputs against a workflow's JSON Schema and fills in its defaults. */
import { Ajv, type ErrorObject, type Options } from 'ajv'
import { Ajv2020 } from 'ajv/dist/2020.js'
import { RE2JS } from 're2js'
import { ValueError } from '../../../expressions/budget.ts'

/** Returns a copy with defaults. Throws ValueError. */
export type InputsCheck = (inputs: unknown) => unknown

/** Callers choose the text that a `pattern` sees, so patterns run on a linear-time engine. */
function linearRegExp(pattern: string): { test(text: string): boolean; toString(): string } {
  const program = RE2JS.compile(RE2JS.translateRegExp(pattern))
  // Ajv caches patterns by their string form.
  return { test: (text) => program.matcher(text).find(), toString: () => pattern }
}

const options: Options = {
  strict: false,
  useDefaults: true,
  validateFormats: false,
  // Compiling checks every keyword anyway, and the meta-schema would cost tens of milliseconds per workflow.
  meta: false,
  validateSchema: false,
  logger: false,
  code: { regExp: Object.assign(linearRegExp, { code: 'linearRegExp' }) },
}

/** Throws if the schema is invalid. */
export function compileInputs(schema: Readonly<Record<string, unknown>>): InputsCheck {
  const isDraft7 = typeof schema.$schema === 'string' && schema.$schema.includes('draft-0')
  const ajv = isDraft7 ? new Ajv(options) : new Ajv2020(options)
  const unknown = Object.keys(schema).find((key) => !(key in ajv.RULES.keywords) && !key.startsWith('x-'))
  if (unknown !== undefined) throw new ValueError(`unknown keyword "${unknown}"; list the inputs under "properties"`)
  const validate = ajv.compile({ ...schema, $async: false })
  return (inputs) => {
    const copy = structuredClone(inputs)
    if (validate(copy)) return copy
    throw new ValueError((validate.errors ?? []).map(describe).join('; '))
  }
}

function describe({ instancePath, message = 'is invalid', params }: ErrorObject): string {
  const detail: unknown = params.additionalProperty ?? params.allowedValues
  return `inputs${instancePath.replaceAll('/', '.')} ${message}${detail === undefined ? '' : `: ${JSON.stringify(detail)}`}`
}
