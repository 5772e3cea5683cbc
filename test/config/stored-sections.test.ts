import { expect, it } from 'vitest'
import { readSections } from '../../src/config/stored-sections.ts'

it.each(['${HOME}', '$${HOME}', '${a${b}', 'a${', '${credential:x}', '$$${a}${b:-c}$'])(
  'keeps %s in a stored setting as text',
  (apiKey) => {
    const { values, written } = readSections({ llm: { baseUrl: 'https://models.example.org', model: 'm', apiKey } })
    expect([values.llm.apiKey, written.llm.apiKey]).toEqual([apiKey, apiKey])
  },
)
