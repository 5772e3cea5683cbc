import { Command } from 'commander'
import { expect, it } from 'vitest'
import { commandFiles } from '../../src/cli/commands.ts'
import { commandAt, examplesOf } from '../../src/cli/help/examples.ts'
import { argumentsOf, commandTree, parse } from './command-tree.ts'
import { runAgainst } from './fake-node.ts'

const { program } = commandTree()
const below = (command: Command): Command[] => command.commands.flatMap((each) => [each, ...below(each)])
const pathOf = (command: Command): string => (command.parent ? `${pathOf(command.parent)} ${command.name()}` : '')
const leaves = below(program)
  .filter(({ commands }) => commands.length === 0)
  .filter((command) => !command.name().startsWith('__'))

it('gives every command an example of that command', () => {
  const hasOwn = (command: Command) =>
    examplesOf(command).some((example) => commandAt(program, argumentsOf(example)).command === command)
  expect(leaves.length).toBeGreaterThan(100)
  expect(leaves.filter((command) => !hasOwn(command)).map(pathOf)).toEqual([])
})

it('lists under each file the commands that it adds, so that a command loads only its own', async () => {
  for (const [names, load] of commandFiles) {
    const own = new Command()
    const add = await load()
    add(own, { terminal: { self: 'quorate' } } as never, undefined as never)
    expect(own.commands.map((command) => command.name()).sort()).toEqual(names.toSorted())
  }
})

it.each(['kv', 'kv help', 'kv help get', '--url http://127.0.0.1:1 kv get -h'])(
  'shows examples for: quorate %s',
  async (line) => {
    const { stdout, stderr } = await runAgainst('', line.split(' '))
    expect(stdout + stderr).toContain('  quorate kv get greeting\n')
  },
)

const examples = new Set([program, ...below(program)].flatMap(examplesOf).filter((line) => !line.includes('--help')))

it.each([...examples])('accepts the example: quorate %s', async (example) => {
  expect(await parse(example)).toEqual({ actions: 1, output: '' })
})

it.each([
  ['--help', '  # Run a local cluster\n  quorate dev\n'],
  ['start --help', '  quorate start --config n1/cluster.yaml\n'],
  ['kv --help', '  quorate kv get greeting\n'],
  ['server volume export -h', '  quorate server volume export memory memory.tar\n'],
])('prints examples for: quorate %s', async (line, example) => {
  const { code, stdout } = await runAgainst('', line.split(' '))
  expect(code).toBe(0)
  expect(stdout.split('\nExamples:\n')[1]).toContain(example)
})

it('lists the commands that start and change a cluster in the first group', async () => {
  const { stdout } = await runAgainst('', ['--help'])
  const [group] = stdout.split('Common commands:\n')[1].split('\n\n')
  expect(group.match(/(?<=^ {2})\w+/gm).slice(0, 7)).toEqual([
    'dev',
    'create',
    'join',
    'init',
    'start',
    'status',
    'node',
  ])
})

it('prints the version for "quorate version"', async () => {
  expect(await runAgainst('', ['version'])).toEqual({ code: 0, stdout: '1.2.3\n', stderr: '' })
})

it.each(['add', 'update'])('shows the options of server %s in short groups, the usual ones first', (verb) => {
  const help = commandAt(program, ['server', verb]).command.helpInformation()
  const groups = help.split('\n\n').filter((part) => /^ {2}-/m.test(part))
  expect(groups[0]).toMatch(/^Usual options:[^]*--env[^]*--upload/)
  expect(groups.at(-1)).toMatch(/^Other options:[^]*--set[^]*--help/)
  expect(Math.max(...groups.map((group) => group.match(/^ {2}-/gm).length))).toBeLessThanOrEqual(10)
})
