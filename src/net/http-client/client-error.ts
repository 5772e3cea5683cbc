/** The codes are undici's, which serves proxied requests, so that a failure reads the same with and without a proxy. */
const codes = {
  'invalid request': 'UND_ERR_INVALID_ARG',
  'connect timeout': 'UND_ERR_CONNECT_TIMEOUT',
  'response timeout': 'UND_ERR_HEADERS_TIMEOUT',
  'body timeout': 'UND_ERR_BODY_TIMEOUT',
  'connection closed': 'UND_ERR_SOCKET',
  'response headers too large': 'UND_ERR_HEADERS_OVERFLOW',
  'invalid response': 'HTTPParserError',
  'client closed': 'UND_ERR_DESTROYED',
} as const

export function clientError(message: keyof typeof codes): Error {
  return Object.assign(new Error(message), { code: codes[message] })
}
