import path from 'node:path'
import { it } from 'vitest'
import { expectTwoUsersAsked } from '../e2e/servers/asking-users.ts'

const python = `${process.env['INTEROP_DIR']}/fastmcp/bin/python`

it("lets a stateless server on Python's FastMCP ask two users, also after its node was killed", () =>
  expectTwoUsersAsked([python, path.join(import.meta.dirname, 'careful.py')]))
