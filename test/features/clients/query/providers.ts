/**
 * How five providers differ from the plain Chat Completions API, according to their documentation and bug reports.
 * `problemOf` says why a request is refused, `decorate` adds the provider's own fields to a reply, and `errorOf` shapes
 * an error body.
 */
const isSchema = (value) => typeof value === 'object' && value !== null && !Array.isArray(value)
const functionsOf = ({ tools = [] }) => tools.map((tool) => tool.function)
const turnsOf = ({ messages }) => messages.filter(({ tool_calls }) => tool_calls?.length > 0)
const plainError = (status, message) => ({ error: { message, type: 'invalid_request_error', param: null, code: null } })

function subschemasOf(schema) {
  if (!isSchema(schema)) return [schema]
  const { properties = {}, items, anyOf = [], oneOf = [], allOf = [], $defs = {} } = schema
  const children = [...Object.values(properties), ...Object.values($defs), ...anyOf, ...oneOf, ...allOf]
  return [schema, ...[...children, ...(items === undefined ? [] : [items])].flatMap(subschemasOf)]
}

const firstProblem = (body, check) =>
  functionsOf(body)
    .flatMap(({ parameters }) => subschemasOf(parameters))
    .map(check)
    .find(Boolean)

function rootProblem(body) {
  for (const { name, parameters } of functionsOf(body)) {
    const keyword = ['anyOf', 'oneOf', 'allOf', 'enum', 'not'].find((key) => key in parameters)
    if (parameters.type !== 'object' || keyword) return `Invalid schema for function '${name}': top level ${keyword}`
  }
  return undefined
}

const geminiKeywords = new Set(
  'type title description nullable enum items properties required anyOf default pattern minimum maximum minLength maxLength minItems maxItems'.split(
    ' ',
  ),
)

export const providers = {
  openai: {
    errorOf: plainError,
    decorate: (message) => ({ ...message, annotations: [] }),
    problemOf(body) {
      if (body.model === 'gpt-5.6' && body.tools && body.reasoning_effort !== 'none')
        return 'Function tools with reasoning_effort are not supported for this model in /v1/chat/completions.'
      const lacksItems = (schema) => [schema.type].flat().includes('array') && !isSchema(schema.items)
      return rootProblem(body) ?? firstProblem(body, (schema) => lacksItems(schema) && 'array schema missing items')
    },
  },
  gemini: {
    errorOf: (code, message) => [{ error: { code, message, status: 'INVALID_ARGUMENT' } }],
    // Only the first call of a reply is signed, and ids may be empty.
    decorate: ({ tool_calls, content }) => ({
      role: 'assistant',
      ...(content !== null && { content }),
      tool_calls: tool_calls?.map((call, at) => ({
        ...call,
        id: '',
        ...(at === 0 && { extra_content: { google: { thought_signature: 'c2lnbmVk' } } }),
      })),
    }),
    problemOf(body) {
      if (turnsOf(body).some(({ tool_calls: [call] }) => call.extra_content?.google.thought_signature !== 'c2lnbmVk'))
        return 'Function call is missing a thought_signature.'
      if (functionsOf(body).some(({ name }) => !/^[a-z_]/i.test(name))) return 'Invalid function name.'
      return firstProblem(body, (schema) => {
        if (!isSchema(schema)) return 'Invalid value: expected a schema'
        const unknown = Object.keys(schema).find((key) => !geminiKeywords.has(key))
        if (unknown) return `Unknown name "${unknown}": Cannot find field.`
        if (Array.isArray(schema.type)) return 'Proto field is not repeating, cannot start list.'
        if (schema.enum?.some((value) => typeof value !== 'string' || value === '')) return 'Invalid enum value'
        if (schema.type === 'array' && !schema.items) return 'items: missing field'
        return (
          schema.required?.some((name) => !Object.hasOwn(schema.properties ?? {}, name)) && 'property is not defined'
        )
      })
    },
  },
  deepseek: {
    errorOf: plainError,
    decorate: (message) => ({ ...message, content: message.content ?? '', reasoning_content: 'I need the data.' }),
    problemOf(body) {
      if (turnsOf(body).some(({ reasoning_content }) => reasoning_content !== 'I need the data.'))
        return 'The reasoning_content in the thinking mode must be passed back to the API.'
      if (![undefined, 'auto', 'none'].includes(body.tool_choice))
        return 'Thinking mode does not support this tool_choice'
      return rootProblem(body)
    },
  },
  anthropic: {
    errorOf: plainError,
    decorate: (message) => message,
    problemOf(body) {
      const hasOddName = ({ properties = {} }) => Object.keys(properties).some((name) => !/^[\w.-]{1,64}$/.test(name))
      return rootProblem(body) ?? firstProblem(body, (schema) => hasOddName(schema) && 'Property keys should match')
    },
  },
  ollama: {
    errorOf: (status, message) => ({ error: { message, type: 'api_error', param: null, code: null } }),
    decorate: (message) => ({ ...message, content: message.content ?? '' }),
    contextTokens: 4096,
    problemOf: (body) =>
      firstProblem(body, (schema) => {
        const isReadable = isSchema(schema) && Array.isArray(schema.required ?? []) && isSchema(schema.properties ?? {})
        return !isReadable && 'json: cannot unmarshal into Go struct field'
      }),
  },
}
