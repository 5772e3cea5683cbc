import { it } from 'vitest'
import { fixturePath } from '../../fixtures/fixture-process.ts'
import { expectTwoUsersAsked } from './asking-users.ts'

it('lets a stateless server on the TypeScript SDK ask two users, also after its node was killed', () =>
  expectTwoUsersAsked([process.execPath, fixturePath('careful'), 'legacy']))
