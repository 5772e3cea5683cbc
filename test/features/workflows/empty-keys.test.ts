import { expect, it } from 'vitest'
import { parseWorkflow } from '../../../src/features/workflows/definition/parse.ts'

const text = `name: w
description:
inputs:
  type: object
  properties:
    description:
      type: string
      description:
steps:
  list:
    description:
    dependsOn:
    tool: a__list
    arguments:
  each:
    forEach: [1]
    steps:
      save:
        description:
        tool: a__save
        arguments: { description: null }
finally:
outputs:
`

it('reads an empty key as an absent one, and keeps a null that is data', () => {
  expect(parseWorkflow(text).definition).toEqual({
    name: 'w',
    inputs: { type: 'object', properties: { description: { type: 'string' } } },
    steps: {
      list: { tool: 'a__list' },
      each: { forEach: [1], steps: { save: { tool: 'a__save', arguments: { description: null } } } },
    },
  })
})

it.each(['when', 'once'])('refuses an empty %s', (key) => {
  expect(() => parseWorkflow(text.replace('dependsOn:', `${key}:`))).toThrow(`steps.list.${key}`)
})
