/** The parts of the MCP registry's `server.json` that an entry is made from. */
import { z } from 'zod'
import { isObject } from '../../std/is-object.ts'

/** Files from before September 2025 use snake_case. */
function camelCased<Shape extends z.ZodRawShape>(shape: Shape): z.ZodType<z.output<z.ZodObject<Shape>>> {
  const rename = (key: string): string => key.replaceAll(/_([a-z])/g, (_, letter: string) => letter.toUpperCase())
  const convert = (value: unknown): unknown =>
    isObject(value)
      ? Object.fromEntries(Object.entries(value).flatMap(([key, each]) => (each === null ? [] : [[rename(key), each]])))
      : value
  return z.preprocess(convert, z.object(shape))
}

const scalar = z.union([z.string(), z.number(), z.boolean()]).transform(String)
const variableShape = {
  description: z.string().optional().catch(undefined),
  value: scalar.optional(),
  default: scalar.optional(),
  format: z.string().optional(),
  choices: z.array(scalar).optional().catch(undefined),
  isRequired: z.boolean().optional(),
  isSecret: z.boolean().optional(),
}
const variables = z.record(z.string(), camelCased(variableShape)).default({})
const input = camelCased({
  ...variableShape,
  variables,
  type: z.string().optional(),
  isRepeated: z.boolean().optional(),
  name: z.string().default(''),
  valueHint: z.string().optional(),
})
const inputs = z.array(input).default([])
const remote = camelCased({ type: z.string().optional(), url: z.string(), headers: inputs, variables })
const packageSchema = camelCased({
  registryType: z.string(),
  registryBaseUrl: z.string().optional(),
  identifier: z.string(),
  fileSha256: z.string().optional(),
  version: z.string().optional(),
  transport: camelCased({ type: z.string(), url: z.string().default(''), headers: inputs }).prefault({ type: 'stdio' }),
  runtimeArguments: inputs,
  packageArguments: inputs,
  environmentVariables: inputs,
})
export const serverJson = camelCased({
  version: z.string().default(''),
  remotes: z.array(remote).default([]),
  packages: z.array(packageSchema).default([]),
})
export type Input = z.output<typeof input>
export type Remote = z.output<typeof remote>
export type Package = z.output<typeof packageSchema>

export type ServerJson = z.output<typeof serverJson>
