import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { expand } from '../../src/config/variables.ts'

const env = { HOME: '/home/ada', DESK_DIR: '/srv/desk', EMPTY: '', ODD: '${HOME}' }

it.each([
  '${DESK_DIR:-${HOME}/.desk}',
  '${UNSET:-${HOME}/.desk}',
  '${EMPTY:-${UNSET:-${HOME}}/a}/b:${DESK_DIR}',
  '${DESK_DIR:-${UNSET}}',
  '${UNSET:-${HOME}:${DESK_DIR}}}',
  '${UNSET:-${ODD}}',
  '${UNSET:-}${EMPTY}${EMPTY:-a}',
])('expands %s as a shell does', (template) => {
  const text = execFileSync('/bin/sh', ['-c', `printf %s "${template}"`], { env, encoding: 'utf8' })
  expect(expand(template, { env })).toMatchObject({ text, errors: [] })
})

it('keeps an escape and a credential in a default', () => {
  expect(expand('${UNSET:-$${HOME}}', { env }).text).toBe('${HOME}')
  const at = ['mcpServers', 'a', 'env', 'KEY']
  expect(expand('${UNSET:-${credential:key}}', { env }, at)).toMatchObject({ text: '${credential:key}', errors: [] })
})

it.each([
  ['${UNSET:-${OTHER}}', 'OTHER is not set'],
  ['${UNSET:-${HOME}}', 'HOME is not listed in registry.allowEnv'],
  ['${UNSET:-'.repeat(9) + '}'.repeat(9), 'nested more than 8 levels'],
  ['${UNSET:-${OTHER}/a', 'unsupported variable reference'],
])('refuses %s', (template, error) => {
  expect(expand(template, { env, allowed: ['UNSET', 'OTHER'] }).errors).toEqual([expect.stringContaining(error)])
})
