/** Runs the commands of the deployment guides, as a reader would paste them. */
import { execFile } from 'node:child_process'
import { mkdirSync, mkdtempSync, symlinkSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { builtCli } from '../../scripts/lib/node-process.ts'
import { guideSteps, type GuideStep } from '../guide-output.ts'
import { cache, shared } from './places.ts'

/** Resolves with stdout. Rejects, with both outputs, at the first command that fails. */
export type Shell = (script: string) => Promise<string>

const pages = [
  'docs/operate/deploy.md',
  ...['deploy', 'init', 'compose', 'kubernetes'].map((name) => `docs/reference/operate/${name}.md`),
]

function stepWith(text: string): GuideStep {
  const found = pages.flatMap((page) => guideSteps(page)).filter(({ commands }) => commands.includes(text))
  if (found.length !== 1) throw new Error(`${found.length} blocks of the guides contain "${text}"`)
  return found[0]
}

/** The one block of commands in the guides that contains this text. */
export const guide = (text: string): string => stepWith(text).commands

/** The output that the guides show for that block. */
export const shownFor = (text: string): string => stepWith(text).shown

/** `enter` is the command that leads to the shell's machine. */
export function shellOf(enter: readonly string[], env: NodeJS.ProcessEnv): Shell {
  return async (script) => {
    const [program, ...args] = [...enter, 'bash', '--norc', '-eo', 'pipefail', '-c', `cd\n${script}`]
    const running = promisify(execFile)(program, args, { env, maxBuffer: 2 ** 26 })
    running.child.stdin?.end()
    try {
      return (await running).stdout.trim()
    } catch (error) {
      error.message += error.stdout
      throw error
    }
  }
}

export type Laptop = { readonly home: string; readonly env: Record<string, string>; readonly sh: Shell }

/** A person outside the hosts, with an empty home directory, this build's CLI, `kubectl` and `helm`. */
export function newLaptop(): Laptop {
  const home = mkdtempSync(path.join(shared, 'home-'))
  mkdirSync(path.join(home, 'bin'))
  symlinkSync(builtCli, path.join(home, 'bin/quorate'))
  const env = { HOME: home, PATH: `${home}/bin:${cache}/tools/bin:${process.env['PATH']}` }
  return { home, env, sh: shellOf([], env) }
}

/** A shell that has the variables which a block of the guide sets. */
export function withVariables(shell: Shell, block: string): Shell {
  const lines = block.split('\n').filter((line) => /^(?:export |host=)/.test(line))
  return (script) => shell([...lines, script].join('\n'))
}
