import { execFileSync } from 'node:child_process'
import { cpSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { api } from '../../../scripts/lib/workflow-api.ts'
import { waitFor } from '../../wait.ts'
import { startProcess } from '../one-process.ts'

type Verdict = { state: string; problems: { severity: string; message: string; advice: string }[] }

let dir = ''
const at = (...names: string[]): string => path.join(dir, ...names)

beforeEach(() => {
  dir = mkdtempSync(path.join(tmpdir(), 'quorate-replaced-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
})

function installInto(folder: string, buildId?: string): void {
  const filter = (file: string): boolean => !/\.(?:cache|map)(?:\.[^/]*)?$|dist\/(?:dashboard|types|shared)$/.test(file)
  for (const name of ['package.json', 'dist'])
    cpSync(path.join(repositoryRoot, name), at(folder, name), { recursive: true, filter })
  symlinkSync(path.join(repositoryRoot, 'node_modules'), at(folder, 'node_modules'))
  if (buildId !== undefined) writeFileSync(at(folder, 'dist/cli/build-id'), buildId)
}

/** As npm does it. */
function reinstall(buildId?: string): void {
  renameSync(at('first'), at('old'))
  installInto('first', buildId)
  rmSync(at('old'), { recursive: true })
}

/** Starts a node through a link, as a command on PATH is started. */
async function startNode(shell = ''): Promise<{ url: string; verdict(): Promise<Verdict>; end(): Promise<void> }> {
  rmSync(at('quorate'), { force: true })
  symlinkSync(at('first/dist/cli/main.js'), at('quorate'))
  const config = { node: { id: 'n1', dataDir: at('data') }, cluster: { secret: 's'.repeat(32) } }
  const node = await startProcess(dir, config, shell, at('quorate'))
  onTestFinished(() => node.end())
  await node.waitReady()
  const verdict = async (): Promise<Verdict> =>
    ((await (await fetch(`${node.url}/v1/status`)).json()) as { verdict: Verdict }).verdict
  return { url: node.url, verdict, end: () => node.end() }
}

const aboutProgram = ({ problems }: Verdict): Verdict['problems'] =>
  problems.filter(({ message }) => message.includes('program files'))

it('warns of another build under a running node, until the node has restarted', async () => {
  installInto('first')
  const node = await startNode('export RUNTIME_DIRECTORY=/run/quorate;')
  reinstall('another build')
  const verdict = await node.verdict()
  expect(verdict.state).toBe('healthy')
  expect(aboutProgram(verdict)).toMatchObject([
    {
      severity: 'warning',
      message: expect.stringContaining('of n1 were replaced'),
      advice: expect.stringContaining('run "sudo systemctl restart quorate" on n1'),
    },
  ])
  await node.end()
  expect(aboutProgram(await (await startNode()).verdict())).toEqual([])
})

it('warns only once the files differ from those that the node has started with', async () => {
  installInto('first')
  const node = await startNode()
  expect(readFileSync(at('first/dist/cli/build-id'), 'utf8')).toMatch(/^[\da-f]{64}\n$/)
  const harmless = {
    'a code cache': () => waitFor('a cache', () => readdirSync(at('first/dist/cli')).join().includes('.cache')),
    'new times': () => execFileSync('find', [at('first/dist'), '-exec', 'touch', '{}', '+']),
    'the same build again': () => reinstall(),
    'another version in its own folder': () => {
      installInto('second', 'another build')
      rmSync(at('quorate'))
      symlinkSync(at('second/dist/cli/main.js'), at('quorate'))
    },
  }
  for (const [name, change] of Object.entries(harmless)) {
    await change()
    expect(aboutProgram(await node.verdict()), name).toEqual([])
  }
  rmSync(at('first'), { recursive: true })
  expect(aboutProgram(await node.verdict())).toMatchObject([{ advice: expect.stringContaining('"quorate start"') }])
})

it('loads the workflow engine after its files have been deleted', async () => {
  installInto('first')
  const node = await startNode()
  rmSync(at('first/dist/cli'), { recursive: true })
  await api(node, 'PUT /v1/workflows/nap', { steps: { nap: { sleepMs: 1 } } })
  expect(await api(node, 'POST /v1/workflows/nap/runs?wait=true', {})).toMatchObject({ status: 'succeeded' })
})

it('refuses to run code from a file that has been overwritten', () => {
  installInto('first')
  const file = at('first/dist/cli/program.chunks')
  writeFileSync(file, readFileSync(file).toReversed())
  expect(() =>
    execFileSync(process.execPath, [at('first/dist/cli/main.js'), 'kv', '--help'], { stdio: 'pipe' }),
  ).toThrow(/program\.chunks is damaged or was overwritten/)
})
