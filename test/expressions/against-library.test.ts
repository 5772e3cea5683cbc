/** Our evaluator replaces parts of the library's. Wherever the library alone gives a value, ours must give the same. */
import { Environment } from '@marcbachmann/cel-js'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { CostBudget } from '../../src/expressions/budget.ts'
import { compileExpression } from '../../src/expressions/expression.ts'
import { toJson } from '../../src/expressions/value.ts'
import { scaled } from '../scale.ts'
import { seedOr } from '../seeds.ts'

const library = new Environment({
  unlistedVariablesAreDyn: true,
  homogeneousAggregateLiterals: false,
  enableOptionalTypes: true,
})

/** A capital letter stands for any form of its rule. The first form of each rule ends the recursion. */
const grammar = {
  V: 'P; B; N; S; L; M; null; O.orValue(V); O.value(); (B ? V : V); dyn(V); cel.bind(y, V, V); L[I]; M[K]',
  P: 'x; y; x.a; x.b; P.a; P[K]',
  Q: 'x.?a; P.?b; Q.a; Q.?b',
  O: 'Q; P[?K]; M[?K]; L[?I]; O[K]; O[?K]; O.or(O); optional.of(V); optional.of(M)[?K]; optional.none()',
  K: '"a"; "b"; 1; 0; true',
  B: 'true; false; has(P.a); has(Q.a); has(Q.b); O.hasValue(); !B; (B && B); (B || B); (dyn(V) == V); (P != V); (N < N); (S >= S); (V in L); (K in M); L.all(y, B); L.exists(y, B); M.exists_one(y, B); S.contains(S); S.startsWith(S); S.matches("^a+b?"); (T < T); (D == D); (type(V) == map)',
  I: '0; 1; 2; -(I); (I + I); (I * I); (I / I); (I % I); size(L); size(M); size(S); int(N); int("-12"); S.indexOf(S); S.lastIndexOf(S); T.getHours(); D.getMinutes()',
  N: 'I; 1.0; 2.5; P; (N - N); (N / N); double(N)',
  S: '"a"; ""; "ab a"; P; (S + S); string(N); string(bytes(S)); S.substring(I); S.trim(); S.split(S).join(S)',
  L: '[]; [V]; [V, V]; P; (L + L); L.map(y, V); L.filter(y, B); L.map(y, B, V); S.split(S, I)',
  M: 'x; {K: V}; {"a": V, "b": V}; {1: V}; P',
  T: 'timestamp("2026-07-01T12:00:00+02:00"); timestamp(I); (T + D); (T - D)',
  D: 'duration("90m"); duration("-2s"); (D + D); (T - T)',
}

const rules = fc.letrec((rule) => {
  function formOf(form) {
    const parts = form.split(/\b([A-Z])\b/).map((part, index) => (index % 2 === 0 ? fc.constant(part) : rule(part)))
    return fc.tuple(...parts).map((texts) => texts.join(''))
  }
  const limits = { maxDepth: 4, depthIdentifier: 'expression', depthSize: 'max' }
  return Object.fromEntries(
    Object.entries(grammar).map(([name, forms]) => [name, fc.oneof(limits, ...forms.split('; ').map(formOf))]),
  )
})

const scalar = fc.constantFrom(null, true, false, 0, 1, 2.5, '', 'a')
const mapOf = (value) => fc.record({ a: value, b: value }, { requiredKeys: [], noNullPrototype: true })
const around = (value) => fc.oneof(scalar, mapOf(value), mapOf(value), fc.array(value, { maxLength: 2 }))

/** The library reads `int("")` as 0, takes a list or map as a key, and checks no types within `has()`. */
const refusedOnPurpose = /the text is empty|a key must be .* but is a (?:list|map)|has\(.*(?:Cannot index|List index)/

it.each(['V', 'B', 'O', 'I', 'S', 'L'])(
  'agrees with the unpatched library on expressions of the rule %s',
  async (name) => {
    const variables = fc.record({ x: mapOf(around(around(scalar))), y: around(scalar) })
    await fc.assert(
      fc.property(rules[name], variables, (source, given) => {
        let expected
        try {
          expected = toJson(library.evaluate(source, given), new CostBudget())
        } catch {
          fc.pre(false)
        }
        let actual
        try {
          actual = compileExpression(source).evaluate(given)
        } catch (error) {
          fc.pre(!refusedOnPurpose.test(error.message))
          throw error
        }
        expect(actual).toEqual(expected)
      }),
      { seed: seedOr(8), numRuns: scaled(200) },
    )
  },
)
