import { expect, it } from 'vitest'
import { entryOf, fieldsOf, pastedEntry, type Fields } from '../../src/dashboard/core/server-entry.ts'

const typed = (fields: Partial<Fields>) => entryOf({}, { ...fieldsOf({}), ...fields }, { isCommand: true })

it.each([
  ['-y @modelcontextprotocol/server-memory', ['-y', '@modelcontextprotocol/server-memory']],
  [' mcp-server-git  --repository /srv/repo \n', ['mcp-server-git', '--repository', '/srv/repo']],
  ['-y files\n/srv/My Documents', ['-y', 'files', '/srv/My Documents']],
  ['main.js\n--port 3000\n--title=My notes', ['main.js', '--port', '3000', '--title=My notes']],
  [`-y files "/srv/My Documents" --title='My notes' ""`, ['-y', 'files', '/srv/My Documents', '--title=My notes', '']],
  ['-c\nnode main.js --stdio', ['-c', 'node main.js --stdio']],
  ['--options\n"-Xmx1g -Xms1g"', ['--options', '-Xmx1g -Xms1g']],
  [String.raw`C:\a\b.js {"a":1} it's`, [String.raw`C:\a\b.js`, '{"a":1}', "it's"]],
])('reads the arguments %j', (args, expected) => {
  expect(typed({ args }).args).toEqual(expected)
})

it.each(['-y "files', '"-y", "files"', '"-y",\n"files"'])('refuses the arguments %j', (args) => {
  expect(() => typed({ args })).toThrow('Arguments: a quote must be closed')
})

it.each([[['a b']], [['-y x', '', ' a', 'b c']], [[`"it's" here`]], [['--a="b"']], [['--a="b"', "'"]]])(
  'reads the arguments %j as it has shown them',
  (args) => {
    expect(typed({ args: fieldsOf({ args }).args }).args).toEqual(args)
  },
)

it('reads variables from a shell script', () => {
  const env = `export FOO="a b"\n  export BAR='c'\nexport=1\nJSON={"a":"b"}\nTWO="a" "b"`
  expect(typed({ env }).env).toEqual({ FOO: 'a b', BAR: 'c', export: '1', JSON: '{"a":"b"}', TWO: '"a" "b"' })
  expect(() => typed({ env: 'set FOO=a' })).toThrow('Environment, entry 1: expected NAME=VALUE')
})

it('reads variables as it has shown them', () => {
  const env = { A: '"quoted"', B: ' b ', C: '' }
  expect(typed({ env: fieldsOf({ env }).env }).env).toEqual(env)
})

it.each([
  ['{"command": "c"}', { name: '', entry: { command: 'c' } }],
  ['{"name": "a", "url": "u"}', { name: 'a', entry: { url: 'u' } }],
  ['{"mcpServers": {"a": {"command": "c"}}}', { name: 'a', entry: { command: 'c' } }],
  ['{"mcpServers": {"a": {"command": "c"}, "b": {"command": "c"}}}', null],
  ['{"packages": []}', null],
  ['{"command', null],
])('finds the entry in %s', (json, expected) => {
  expect(pastedEntry(json)).toEqual(expected)
})
