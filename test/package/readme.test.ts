import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { LocalRegistry } from '../../scripts/lib/local-registry.ts'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { probeSandbox } from '../../src/process/sandbox/support.ts'
import { devTerminals, listedNodes } from '../e2e/dev-terminals.ts'

// Runs the README's commands in bash, on other ports. Stand-ins for npm and npx use the existing build, and a local
// registry has the published server. package.test.ts runs the README's program.
const read = (file: string) => readFileSync(path.join(repositoryRoot, file), 'utf8')
const real = (name: string) => execFileSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).trim()
/** `test/hosts` runs the commands for three machines. */
const onOneMachine = read('README.md').replace(/^## Run it on three machines\n[^]*?(?=^## )/m, '')
const blocksOf = (language: string) =>
  [...onOneMachine.matchAll(/^```(\w+)\n([^]*?)^```/gm)].flatMap(([, given, text]) =>
    given === language ? [text] : [],
  )
const commands = blocksOf('sh').flatMap((text) =>
  text
    .replaceAll(/ +# .*/g, '')
    .trim()
    .split('\n'),
)
const isScript = (command: string) => command.startsWith('npm run ')

/** `next` returns the next command, which must contain the given words. */
async function reader(lines: readonly string[]) {
  const terminals = await devTerminals(5)
  terminals.install('npx', `[ "$1" = quorate ] && exec "$@"\nexec '${real('npx')}' "$@"`)
  terminals.install(
    'npm',
    `case "$1" in
      ci) [ $# = 1 ] && exit ;;
      start) shift; [ "$1" = -- ] && shift; exec quorate dev "$@" ;;
      run) QUORATE_BUILT='${repositoryRoot}' exec '${real('npm')}' --no-update-notifier --prefix '${repositoryRoot}' "$@" ;;
    esac
    exec '${real('npm')}' "$@"`,
  )
  const left = lines.map((line) =>
    line.replaceAll(/(?<=:)62\d0\b/g, (port) => String(terminals.port + Number(port) - 6270)),
  )
  const next = (words: string): string => {
    expect(left[0]).toContain(words)
    return left.shift()
  }
  return { ...terminals, left, next }
}

it('starts, calls, joins, kills and restarts, then adds a server and runs a workflow', async () => {
  const { open, run, listen, dir, left, next } = await reader(commands.filter((each) => !isScript(each)))
  const registry = await LocalRegistry.start()
  onTestFinished(() => registry.stop())
  registry.publishInstalled('@modelcontextprotocol/server-everything', repositoryRoot)
  const npm = { npm_config_registry: registry.url }
  const startCommand = next('npm start') + (probeSandbox().problem === null ? '' : ' -- --allow-commands')
  const start = async () => {
    const terminal = open(startCommand, { ...listen, ...npm })
    await terminal.prints(/Ctrl-C/)
    await terminal.prints(/of 3 servers are ready/)
    return terminal
  }
  const dev = await start()
  expect(dev.output()).toContain('3 of 3 servers are ready')
  // The only command that this test does not run.
  next('npm test')

  const processesIn = (output: string) => new Set(output.match(/Process \d+/g)).size
  expect(processesIn(await run(next('dice__roll')))).toBe(3)
  expect(await run(next('files__list'))).toContain('README.md')

  await open(next('dev --join'), npm).prints(/node n4 is ready/)
  await expect.poll(() => run('quorate server list'), { interval: 1000 }).toMatch(/^dice\t.*n4:ready/m)
  expect(processesIn(await run('for i in 1 2 3 4; do quorate tool call dice__roll; done'))).toBe(4)

  const exported = next('export QUORATE_URL')
  const type = (command: string) => run(`${exported} && ${command}`)
  await type(next('INSERT'))
  const [, host] = /^sql\t.*?(n\d):ready/m.exec(await type(next('server list')))
  await type(next('kill -9 PID').replace('PID', String(listedNodes(dev.output()).find(({ id }) => id === host).pid)))
  expect(await type(next('SELECT'))).toContain('Kite')

  // The reader may be slow enough for the killed node to lose its vote.
  await expect
    .poll(() => type('quorate raft status --json').then(JSON.parse), { interval: 5000, timeout: 180_000 })
    .toMatchObject({ learners: [host] })
  dev.child.kill('SIGINT')
  expect(await dev.ended).toBe(0)
  await start()
  await expect.poll(() => type('quorate node list'), { interval: 1000 }).toMatch(new RegExp(`^${host}\t.*alive`, 'm'))

  await type(next('server add'))
  expect(await type(next('everything__echo'))).toContain('hello')
  expect(await type(next('gather'))).toMatch(/^everything\t[^]*^sql\t/m)
  await type(next('client install'))
  expect(readFileSync(path.join(dir, '.claude.json'), 'utf8')).toContain('quorate')

  const total = async () => {
    const output = await type(`quorate tool call sql__query --args '{"sql": "SELECT sum(price) FROM products"}'`)
    return Number(/\d[\d.]*/.exec(output)[0])
  }
  const before = await total()
  writeFileSync(path.join(dir, 'sale.yaml'), blocksOf('yaml')[0])
  const sale = open(next('workflow run sale.yaml'))
  const [, id] = await sale.prints(/run approve (\S+)/)
  await type(`quorate run approve ${id}`)
  expect(await sale.ended, sale.output()).toBe(0)
  expect(await total()).toBeLessThan(before)
  expect(left).toEqual([])
}, 900_000)

it('runs the scripts that start nodes of their own', async () => {
  const { run, dir, left, next } = await reader(commands.filter(isScript))
  const picture = path.join(dir, 'partition.svg')
  expect(await run(next('--report partition.svg').replace('partition.svg', picture))).toContain('passed')
  expect(readFileSync(picture, 'utf8')).toContain('is the leader')
  const actions = /--live +# (.*)/.exec(read('README.md'))[1].match(/"[^"]+"/g)
  expect(await run(`printf '%s\\n' ${actions.join(' ')} | ${next('--live')}`)).toContain('passed')
  await run(next('npm run example'))
  expect(left).toEqual([])
}, 900_000)
