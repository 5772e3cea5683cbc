/** `quorate completion`. The scripts pass the command line back to this program, so they never go out of date. */
import { Argument, type Command, type Option } from 'commander'
import type { CommandContext } from '../command.ts'
import { exitCodes } from '../exit-codes.ts'
import { oneLine, type Terminal } from '../printers/terminal.ts'
import { clusterNames, kindOf } from './cluster-names.ts'
import { withExamples } from './examples.ts'
import { shellWord } from '../../std/text/shell-word.ts'

/** Each falls back to file names if there is no candidate. */
const scripts = {
  bash: String.raw`_quorate() {
  local name rest
  COMPREPLY=()
  while IFS=$'\t' read -r name rest; do COMPREPLY+=("$name"); done < <(
    quorate __complete -- "@{COMP_LINE:0:COMP_POINT}" 2>/dev/null
  )
}
complete -o default -F _quorate quorate
`,
  zsh: String.raw`#compdef quorate
_quorate() {
  local -a lines
  lines=(@{(f)"$(quorate __complete -- "@{words[1,CURRENT-1]} $PREFIX" 2>/dev/null)"})
  if (( $#lines == 0 )); then _files; return; fi
  compset -P '--*='
  lines=("@{(@)lines//:/\\:}")
  lines=("@{(@)lines/$'\t'/:}")
  _describe quorate lines
}
if [[ $funcstack[1] == _quorate ]]; then _quorate "$@"; else compdef _quorate quorate; fi
`,
  fish: String.raw`function __quorate_complete
    set -l lines (quorate __complete -- (commandline -cp | string join ' ') 2>/dev/null)
    if set -q lines[1]
        set -l option (string match -r -- '^--[^=]*=' (commandline -ct))
        printf '%s\n' "$option"$lines
    else
        __fish_complete_path (commandline -ct)
    end
end
complete -c quorate -f -a '(__quorate_complete)'
`,
}

export function addCompletion(program: Command, context: CommandContext): void {
  const { terminal } = context
  const print = (text: () => string | Promise<string>): void =>
    context.run(async () => {
      terminal.stdout.write(await text())
      return exitCodes.done
    })
  const completion = program
    .command('completion')
    .description('print the script that completes commands and names in a shell')
    .addArgument(new Argument('<shell>').choices(Object.keys(scripts)))
    // A template literal cannot hold a raw "${".
    .action((shell: keyof typeof scripts) => print(() => scripts[shell].replaceAll('@{', '${')))
  withExamples(
    completion,
    'completion bash >> ~/.bashrc',
    'completion zsh >> ~/.zshrc # After compinit',
    'completion fish > ~/.config/fish/completions/quorate.fish',
  )
  program.command('__complete <line>', { hidden: true }).action((line: string) =>
    print(async () => {
      const found = await candidates(terminal, program, line)
      return found.map(({ name, about }) => `${name}${about ? `\t${oneLine(about)}` : ''}\n`).join('')
    }),
  )
}

type Candidate = { readonly name: string; readonly about?: string }

/** `line` ends at the cursor. */
async function candidates(terminal: Terminal, program: Command, line: string): Promise<Candidate[]> {
  const words = (line.match(/(?:'[^']*'?|"(?:\\.|[^"\\])*"?|\\.|\S)+/gs) ?? []).slice(1)
  const partial = /\s$/.test(line) ? [] : words.splice(-1)
  const [typed = '', ...before] = [partial[0] ?? '', ...words].flatMap((word, index) => {
    const parts = /^(--[\w-]+)=(.*)/s.exec(word)?.slice(1) ?? [word]
    return index === 0 ? parts.slice(-1) : parts
  })
  const option = /^(--[\w-]+)=/.exec(partial[0] ?? '')?.[1]
  // What follows -- belongs to a server's command.
  if (before.includes('--')) return []
  const position = positionAfter(program, option === undefined ? before : [...before, option])
  const all = await candidatesAt(terminal, position, typed.startsWith('-'))
  // Servers choose the names of their tools, and a shell inserts a candidate as it is.
  return all.filter(({ name }) => name.startsWith(typed) && shellWord(name) === name)
}

type Position = {
  command: Command
  /** How many arguments the command has so far. */
  count: number
  /** The option that waits for its value. */
  option: Option | undefined
  url: string | undefined
}

function positionAfter(program: Command, words: readonly string[]): Position {
  const at: Position = { command: program, count: 0, option: undefined, url: undefined }
  for (const word of words) {
    if (at.option !== undefined) {
      if (at.option.long === '--url') at.url = word.replaceAll(/['"]/g, '')
      at.option = undefined
    } else if (word.startsWith('-')) {
      at.option = at.command.options.find(({ long, short, required }) => required && [long, short].includes(word))
    } else if (word !== 'help' || at.command.commands.length === 0) {
      const child = at.command.commands.find((each) => each.name() === word)
      if (child === undefined) at.count += 1
      else at.command = child
    }
  }
  return at
}

async function candidatesAt(terminal: Terminal, at: Position, wantsOption: boolean): Promise<readonly Candidate[]> {
  const { command, count, option, url } = at
  const help = command.createHelp()
  if (option === undefined && wantsOption)
    return help
      .visibleOptions(command)
      .flatMap(({ long, description }) => (long ? [{ name: long, about: description }] : []))
  if (option === undefined && command.commands.length > 0)
    return count > 0
      ? []
      : help.visibleCommands(command).map((each) => ({ name: each.name(), about: each.description() }))
  const last = command.registeredArguments.at(-1)
  const parameter = option ?? command.registeredArguments[count] ?? (last?.variadic ? last : undefined)
  if (parameter === undefined) return []
  const kind = kindOf(command, parameter)
  const names = parameter.argChoices ?? (kind === undefined ? [] : await clusterNames(terminal, kind, url))
  return names.map((name) => ({ name }))
}
