/** A promise with its resolve and reject functions. Node 20 lacks Promise.withResolvers. */
export type Deferred<T> = {
  readonly promise: Promise<T>
  resolve(this: void, value: T): void
  reject(error: unknown): void
}

export function deferred<T>(): Deferred<T> {
  let resolve!: (value: T) => void
  let reject!: (error: unknown) => void
  const promise = new Promise<T>((onValue, onError) => {
    resolve = onValue
    reject = onError
  })
  return { promise, resolve, reject }
}
