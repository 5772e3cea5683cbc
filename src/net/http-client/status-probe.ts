import type { Controller, ResponseHandler } from './sender.ts'

/** Handles a response of which only the status matters. A short body is read, so that the connection stays usable. */
export class StatusProbe implements ResponseHandler {
  /** Settles when the response has ended. Rejects if no status arrived. */
  readonly status: Promise<number>
  #settle: (error?: Error) => void = () => undefined
  #controller: Controller | null = null
  #status = 0
  #bodyBytes = 0
  #isAborted = false

  constructor() {
    this.status = new Promise((resolve, reject) => {
      this.#settle = (error) => (this.#status >= 200 ? resolve(this.#status) : reject(error))
    })
  }

  abort(): void {
    this.#isAborted = true
    this.#controller?.abort(new Error('aborted'))
  }

  onRequestStart(controller: Controller): void {
    this.#controller = controller
    if (this.#isAborted) this.abort()
  }

  onResponseStart(_controller: Controller, status: number): void {
    this.#status = status
  }

  onResponseData(_controller: Controller, chunk: Buffer): void {
    this.#bodyBytes += chunk.length
    if (this.#bodyBytes > bodyBytesMax) this.abort()
  }

  onResponseEnd(): void {
    this.#settle()
  }

  onResponseError(_controller: Controller | null, error: Error): void {
    this.#settle(error)
  }
}

const bodyBytesMax = 128 * 1024
