/** Most codes are undici's, so that a failure reads the same whether undici or the code around it has noticed it. */
const codes = {
  'invalid response': 'INVALID_HTTP_RESPONSE',
  'response timeout': 'UND_ERR_HEADERS_TIMEOUT',
  'body timeout': 'UND_ERR_BODY_TIMEOUT',
  'connection closed': 'UND_ERR_SOCKET',
  'client closed': 'UND_ERR_DESTROYED',
} as const

export function clientError(message: keyof typeof codes): Error {
  return Object.assign(new Error(message), { code: codes[message] })
}
