import { toJsonText } from '../../std/json/json-text.ts'

/**
 * Replaces server messages that were dropped, so that no gap is silent. It is a log message, which every client can
 * handle or ignore and which cannot affect a response.
 */
export const lossNotice = toJsonText({
  jsonrpc: '2.0',
  method: 'notifications/message',
  params: {
    level: 'error',
    logger: 'quorate',
    data: 'messages of the server were lost here: they were not read in time',
  },
})
