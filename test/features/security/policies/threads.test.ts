import { expect, it } from 'vitest'
import { evaluatePolicies } from '../../../../src/features/security/policies/core/evaluate.ts'
import { PolicySet } from '../../../../src/features/security/policies/core/policy-set.ts'
import { PolicyThreads } from '../../../../src/features/security/policies/threads.ts'

const policyOf = (name, when) => ({
  name,
  tools: ['*'],
  when,
  deny: 'No',
  approval: null,
  check: null,
  mode: 'enforce',
})
const policies = [policyOf('large', 'arguments.amount > 100'), policyOf('guest', 'principal.data.plan == "guest"')]
const rules = new PolicySet(policies).forTool('pay', 'post', undefined)
const paramsOf = (amount, note = '') => JSON.stringify({ arguments: { amount, note } })
const caller = (id) => ({ id, roles: [], data: { plan: 'guest' } })

it('finds what the main thread would, also for a rule that applies without its condition', async () => {
  const unconditional = { ...rules, rules: rules.rules.map((rule) => ({ ...rule, condition: null, reads: [] })) }
  for (const each of [rules, unconditional]) {
    const findings = await new PolicyThreads().evaluate(each, paramsOf(5), caller('a'), new AbortController().signal)
    expect(findings).toEqual(evaluatePolicies(each, paramsOf(5), caller('a')))
    expect(findings[0].policy).toBe(policies[0])
  }
})

it('lets callers take turns', async () => {
  const threads = new PolicyThreads()
  const order = []
  const send = (id) =>
    threads.evaluate(rules, paramsOf(5), caller(id), new AbortController().signal).then(() => order.push(id))
  await Promise.all(['a', 'a', 'a', 'b'].map(send))
  expect(order).toEqual(['a', 'b', 'a', 'a'])
})

it("refuses only the caller whose waiting calls exceed the limit, and frees a cancelled call's share", async () => {
  const threads = new PolicyThreads()
  const params = paramsOf(5, 'a'.repeat(2 ** 21))
  const cancelled = new AbortController()
  const waiting = Array.from({ length: 63 }, () => threads.evaluate(rules, params, caller('a'), cancelled.signal))
  const further = ['a', 'b'].map((id) => threads.evaluate(rules, params, caller(id), new AbortController().signal))
  cancelled.abort()
  expect(new Set(await Promise.all(waiting))).toEqual(new Set(['cancelled']))
  expect(await Promise.all(further)).toMatchObject([{ code: 'overloaded' }, [{ effect: 'none' }, { effect: 'deny' }]])
  await expect.poll(() => threads.evaluate(rules, params, caller('a'), new AbortController().signal)).toHaveLength(2)
})
