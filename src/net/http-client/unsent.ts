import type { Dispatcher } from 'undici'

/** Reports each error that ends a request before its first byte was written, also while a proxy opens its tunnel. */
export function reportUnsent(report: (error: Error) => void): Dispatcher.DispatcherComposeInterceptor {
  return (dispatch) => (request, handler) => {
    let isSent = false
    return dispatch(request, {
      onRequestStart(...args) {
        isSent = true
        handler.onRequestStart?.(...args)
      },
      onResponseStart: (...args) => handler.onResponseStart?.(...args),
      onResponseData: (...args) => handler.onResponseData?.(...args),
      onResponseEnd: (...args) => handler.onResponseEnd?.(...args),
      onResponseError(controller, error) {
        // A connection fails all its requests with one error, so an unsent one gets a copy.
        const own = isSent ? error : Object.assign(new Error(error.message, { cause: error.cause }), error)
        if (!isSent) report(own)
        handler.onResponseError?.(controller, own)
      },
    })
  }
}
