/** `quorate join`: makes this machine an equal node of the cluster that a link names. */
import type { Command } from 'commander'
import type { NodeId } from '../../../model/ids.ts'
import type { CommandContext } from '../../command.ts'
import type { ExitCode } from '../../exit-codes.ts'
import { withExamples } from '../../help/examples.ts'
import { selfWithMachineKey } from '../../machine-login.ts'
import { say } from '../../printers/terminal.ts'
import { readLink, type Link } from './join-request.ts'
import { joinCluster } from './join-steps.ts'
import { dirHelp, launch, portOption, redundancyText, serviceOption } from './new-node.ts'
import { placeOf } from './place.ts'
import { badUsage, checkedLabels, checkedNodeId, firstPort, oneHost } from './setup-options.ts'
import type { StartNode } from './start.ts'

type Options = Readonly<
  Partial<Record<'host' | 'port' | 'nodeId', string>> & {
    label?: string[]
    vote: boolean
    replace?: boolean
    service?: boolean
  }
>

export function addJoin(program: Command, context: CommandContext, startNode: StartNode): void {
  const command = program
    .command('join')
    .description('make this machine a node of the cluster that a link names')
    .argument('[link]', 'from "create" or "token create"; - reads it from stdin')
    .argument('[dir]', dirHelp)
    .option(
      '--host <host>',
      'name or IP address of this machine (default: the address from which it reaches the cluster)',
    )
    .addOption(portOption())
    .option('--node-id <id>', 'permanent id of this node (default: the next of n1, n2, ...)')
    .option('--label <name=value>', 'label for placement (repeatable)', (text, all?: string[]) => [
      ...(all ?? []),
      text,
    ])
    .option('--no-vote', 'never become a Raft voter, as on a laptop')
    .option('--replace', 'move the data of an earlier node aside, once the cluster has admitted this machine')
    .addOption(serviceOption())
    .action((link: string | undefined, dir: string | undefined, options: Options) =>
      context.run(() => join(context, startNode, { text: link, dir }, options)),
    )
  withExamples(command, 'join LINK --service # As root', 'join LINK --no-vote # On a laptop')
}

async function join(
  context: CommandContext,
  startNode: StartNode,
  { text, dir }: { readonly text: string | undefined; readonly dir: string | undefined },
  options: Options,
): Promise<ExitCode> {
  const { terminal } = context
  const link = await readLink(terminal, text)
  const request = {
    link,
    labels: checkedLabels(options.label ?? []),
    id: wantedId(link, options.nodeId),
    host: options.host ? oneHost(options.host) : null,
    port: options.port ? firstPort(options.port) : null,
    vote: options.vote,
    isReplacing: options.replace === true,
    place: placeOf(terminal, dir, options.service === true),
  }
  const { node, otherVoters, mayVote, hasClosedPorts } = await joinCluster(context, request)
  const sayNext = (): void => {
    if (otherVoters === null) return
    // A cluster that had three machines before this one has nothing to wait for.
    if (otherVoters < 3 && !hasClosedPorts) say(terminal, redundancyText(otherVoters + Number(mayVote)))
    const sudo = request.place.isService ? selfWithMachineKey(terminal) : null
    const where = sudo === null ? 'where you are signed in, such as on the first machine' : 'to check the cluster'
    say(terminal, `next: run "${sudo ?? terminal.self} status" ${where}`)
  }
  return launch(context, startNode, { place: request.place, node, sayNext })
}

function wantedId({ replaces }: Link, given: string | undefined): NodeId | null {
  if (given === undefined) return replaces
  if (replaces !== null && given !== replaces)
    throw badUsage(`the link is for a machine that replaces ${replaces}; omit --node-id`)
  return checkedNodeId(given)
}
