import { expect, it } from 'vitest'
import { testForms } from '../../fidelity/form-cases.ts'
import { forms, listedDifferences } from '../../fidelity/forms.ts'
import { subjectsOfScenarios } from '../../fidelity/subjects.ts'
import { userScenarios } from '../../fidelity/user-scenarios.ts'

testForms('common')

it('plays a scenario for each row of the table, with the kinds of entry that it names', () => {
  const subjects = [...Object.keys(userScenarios), ...Object.values(subjectsOfScenarios)]
  expect(subjects).toEqual(expect.arrayContaining([...listedDifferences.keys()]))
  const kinds = Object.values(forms).flatMap((form) => form.kinds)
  expect(kinds).toEqual(expect.arrayContaining([...listedDifferences.values()].flatMap((row) => row.kinds)))
})
