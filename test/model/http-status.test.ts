import { describe, expect, it } from 'vitest'
import { httpStatus } from '../../src/model/http-status.ts'
import { errorCodes } from '../../src/model/operating-error.ts'

describe('the HTTP status table', () => {
  it('covers exactly the error codes', () => {
    expect(Object.keys(httpStatus).sort()).toEqual([...errorCodes].sort())
  })

  it('uses 503 only for requests that certainly had no effect', () => {
    expect(errorCodes.filter((code) => httpStatus[code] === 503).sort()).toEqual([
      'disk-full',
      'draining',
      'no-leader',
      'no-quorum',
      'overloaded',
      'stopped',
    ])
  })
})
