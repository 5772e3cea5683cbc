/**
 * Users must see the same through the cluster as with connections of their own, with each form of `server add` and in
 * both eras of MCP, except for what the reference lists. A listed difference that is gone fails the test too.
 *
 * All cases together take minutes. So test/e2e plays the common ones, and test/faults plays the others.
 */
import { describe, expect, it } from 'vitest'
import { useFormBed } from './form-bed.ts'
import { differencesOf, scenariosOf } from './forms-with-script.ts'
import { surprisesOf } from './forms-with-sdk.ts'
import { forms, isListed } from './forms.ts'
import { eras, type Era } from './sdk-user.ts'
import { subjectsOfScenarios } from './subjects.ts'

function isCommon(form: string, server: Era, client: Era): boolean {
  if (server === 'modern') return false
  return form === '--stateless' || (client === 'legacy' && ['no flag', '--volume'].includes(form))
}

export function testForms(part: 'common' | 'others'): void {
  const add = useFormBed()
  for (const [name, form] of Object.entries(forms)) {
    for (const server of eras)
      for (const client of eras.filter((each) => isCommon(name, server, each) === (part === 'common')))
        it(`${name}: a ${server} server and ${client} clients`, async () =>
          expect(await surprisesOf(add, form, server, client)).toEqual([]))

    if (part === 'common') continue
    describe(`${name}: a scripted server`, () => {
      for (const scenario of scenariosOf(form))
        it.concurrent(`plays ${scenario.name}`, async ({ expect }) => {
          const isKnown = isListed(subjectsOfScenarios[scenario.name], form)
          const found = await differencesOf(add, scenario, form, isKnown)
          expect(found.length > 0, found.join('\n') || 'the listed difference is gone').toBe(isKnown)
        })
    })
  }
}
