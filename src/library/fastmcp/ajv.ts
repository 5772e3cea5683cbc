/** The validator behind `jsonSchemaAdapter`. Import it on first use. */
import { Ajv } from 'ajv'
import formats from 'ajv-formats'
import { Ajv2020 } from 'ajv/dist/2020.js'

export function makeAjv(dialect: string): Ajv {
  const options = { allErrors: true, strict: false, logger: false } as const
  return formats.default(/2019-09|2020-12/.test(dialect) ? new Ajv2020(options) : new Ajv(options))
}
