import { readFileSync } from 'node:fs'
import path from 'node:path'
import { Command } from 'commander'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { cliReference } from '../scripts/lib/references/cli.ts'
import { configurationReference } from '../scripts/lib/references/configuration.ts'
import { dashboardRoutes, routesFile } from '../scripts/lib/references/dashboard-routes.ts'
import { declaredOperations, routeOf } from '../scripts/lib/references/http-api.ts'
import { currentPage, generators } from '../scripts/lib/references/pages.ts'
import { filled, flag, requiredText, structure } from '../src/config/keys.ts'
import { configKeys } from '../src/config/schema.ts'

/** Ignores the formatter's table padding and escapes. */
const lines = (text: string) => text.replaceAll('\\', '').replaceAll(/ +/g, ' ').replaceAll(/-+/g, '-').split('\n')

it.each(Object.keys(generators))('%s matches the source; update it with "npm run docs"', async (file) => {
  const text = readFileSync(path.join(import.meta.dirname, '..', file), 'utf8')
  expect(lines(text)).toEqual(lines(await currentPage(file)))
})

it('the routes of the dashboard match the operations; update them with "npm run docs"', async () => {
  expect(readFileSync(path.join(import.meta.dirname, '..', routesFile), 'utf8')).toBe(await dashboardRoutes())
})

describe('the configuration reference', () => {
  it('has every key that a node reads', () => {
    const page = configurationReference()
    const names = configKeys.map((key) => key.path.join('.').replaceAll('*', 'NAME'))
    const rowOf = (name) => page.split('\n').find((row) => row.startsWith(`| \`${name}\` |`))
    function isListed(name) {
      const [, parent, last] = /^(.*?)\.?(\w+)$/.exec(name)
      const [, section, keys] = /Overrides (\S+)\. \| a map with the keys (.*?) \|/.exec(rowOf(parent)) ?? []
      if (section !== undefined) return keys.split(', ').includes(last) && rowOf(`${section}.${last}`)
      return rowOf(name) ?? rowOf(name.replace(/^alerts\.rules\.\w+/, 'alerts.rules.RULE'))
    }
    expect(names.filter((name) => !isListed(name))).toEqual([])
  })

  it('lists a key of every alert rule once, with the defaults that differ', () => {
    const on = (value) => flag({ default: value, about: 'use it' })
    const rules = z.strictObject({
      a: z.strictObject({ on: on(false), loud: on(true) }),
      b: z.strictObject({ on: on(true), loud: on(true) }),
      c: z.strictObject({ on: on(true) }),
    })
    const page = configurationReference(z.strictObject({ alerts: z.strictObject({ rules }) }))
    expect(page.split('\n').slice(4)).toEqual([
      '| `alerts.rules.RULE.on` | Use it. | true or false | `true`; `false` for `a` |',
      '| `alerts.rules.a.loud` | Use it. | true or false | `true` |',
      '| `alerts.rules.b.loud` | Use it. | true or false | `true` |',
    ])
  })

  it('says of every list that it is one, in the words that errors use too', () => {
    const rows = configurationReference().split('\n')
    const lists = rows.filter((row) => row.endsWith('| `[]` |'))
    expect(lists.length).toBeGreaterThan(30)
    expect(lists.filter((row) => !row.includes('| a list'))).toEqual([])
  })

  it('gives the meaning, type and default of the keys inside a list', () => {
    const rule = z.strictObject({
      name: requiredText({ ...filled, about: 'name of the rule' }),
      strict: flag({ default: true, about: 'refuse a | b' }),
    })
    const rules = structure(z.array(rule).default([]), { about: 'the rules', expected: 'a list' })
    expect(configurationReference(z.strictObject({ rules })).split('\n').slice(4)).toEqual([
      '| `rules` | The rules. | a list | `[]` |',
      '| `rules[].name` | Name of the rule. | a non-empty string | required |',
      '| `rules[].strict` | Refuse a \\| b. | true or false | `true` |',
    ])
  })

  it('names a key that has no description', () => {
    const schema = z.strictObject({ cache: z.strictObject({ size: z.int() }).nullable() })
    expect(() => configurationReference(schema)).toThrow('configuration key cache.size has no description; give it')
  })
})

describe('the CLI reference', () => {
  it('names a command or an option that has no description', () => {
    const program = new Command('quorate')
    const command = program.command('tidy').option('--all')
    expect(() => cliReference(program)).toThrow('command "quorate tidy" has no description')
    command.description('tidy up')
    expect(() => cliReference(program)).toThrow('--all of "quorate tidy" has no description')
  })

  it('links to the options of an earlier command only if it has all of them', () => {
    const program = new Command('quorate')
    for (const [name, flags] of Object.entries({ add: 'abcde', update: 'abcdef', allow: 'abcd' })) {
      const command = program.command(name).description(name).option('--json')
      for (const flag of flags) command.option(`-${flag}`, flag)
    }
    const [, , , update, allow] = cliReference(program).split(/^## /m)
    expect(update).toContain('\n- All options of [`quorate add`](#quorate-add).\n- `-f`: F.\n\nIt takes no `--url`.')
    expect(allow).toContain('\n- `-a`: A.\n')
  })

  it('leaves out an example that only repeats the usage', () => {
    const page = cliReference()
    expect(page).not.toMatch(/^quorate (whoami|run pause RUN_ID|node show n2)$/m)
    expect(page).toContain('\nquorate call show n1.1.42\n')
  })
})

describe('the HTTP API reference', () => {
  it('finds operations that are declared alone, by a function and outside the features', async () => {
    const names = (await declaredOperations()).map(({ name }) => name)
    expect(names).toEqual(expect.arrayContaining(['workflow.run', 'run.pause', 'api.describe']))
  })

  it('links to another route that returns the same long list of fields', async () => {
    const operations = await declaredOperations()
    const [reject, pause, show] = ['run.reject', 'run.pause', 'approval.show'].map((name) =>
      operations.find((each) => each.name === name),
    )
    expect(routeOf(pause, [show, reject])).toContain('Returns the fields of [`run.reject`](#post-v1runsidreject).')
    expect(routeOf(pause, [show])).toContain('Returns `{id, workflow, ')
  })

  it('lists only the fields that a route adds to such a list', async () => {
    const operations = await declaredOperations()
    const [approve, pause] = ['run.approve', 'run.pause'].map((name) => operations.find((each) => each.name === name))
    const added = 'Returns the fields of [`run.pause`](#post-v1runsidpause), and `{warnings}`.'
    expect(routeOf(approve, [approve, pause])).toContain(added)
    expect(routeOf(pause, [approve, pause])).toContain('Returns `{id, workflow, ')
  })

  it('names an operation that has no summary', async () => {
    const [operation] = await declaredOperations()
    expect(() => routeOf({ ...operation, summary: '' })).toThrow(`operation ${operation.name} has no description`)
  })
})
