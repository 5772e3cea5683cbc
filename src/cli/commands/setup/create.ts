/** `quorate create`: makes this machine the first node of a secure cluster, and prints the link with which others join. */
import type { Command } from 'commander'
import { isLoopbackHost } from '../../../model/addresses.ts'
import type { CommandContext } from '../../command.ts'
import type { ExitCode } from '../../exit-codes.ts'
import { withExamples } from '../../help/examples.ts'
import { say, shellWord, type Terminal } from '../../printers/terminal.ts'
import { allowedPaths, allowPathOption } from '../servers/allow-path.ts'
import { createCluster, invitedNodes, type Created } from './create-steps.ts'
import { dirHelp, launch, portOption, redundancyText, serviceOption } from './new-node.ts'
import { placeOf, type Place } from './place.ts'
import { checkedClusterName, firstPort, hostList, oneHost, usualPort } from './setup-options.ts'
import type { StartNode } from './start.ts'

type Options = Readonly<
  Partial<Record<'host' | 'aliases' | 'port', string>> & { name: string; allowPath?: string[]; service?: boolean }
>

export function addCreate(program: Command, context: CommandContext, startNode: StartNode): void {
  const command = program
    .command('create')
    .description('make this machine the first node of a new cluster, and print a link for the others')
    .argument('[dir]', dirHelp)
    .option('--host <host>', 'name or IP address at which others reach this machine (default: its only address)')
    .option('--aliases <host,...>', "further names that clients use, such as a load balancer's")
    .option('--name <name>', 'cluster name', 'quorate')
    .addOption(portOption())
    .addOption(allowPathOption())
    .addOption(serviceOption())
    .action((dir: string | undefined, options: Options) => context.run(() => create(context, startNode, dir, options)))
  withExamples(command, 'create --service # As root', 'create --host 10.0.0.1 --aliases mcp.example.org')
}

async function create(
  context: CommandContext,
  startNode: StartNode,
  dir: string | undefined,
  options: Options,
): Promise<ExitCode> {
  const { terminal } = context
  const request = {
    aliases: options.aliases === undefined ? [] : hostList('--aliases', options.aliases),
    clusterName: checkedClusterName(options.name),
    host: options.host === undefined ? null : oneHost(options.host),
    port: options.port === undefined ? usualPort : firstPort(options.port),
    allowPaths: allowedPaths(options.allowPath),
    place: placeOf(terminal, dir, options.service === true),
  }
  const { place } = request
  const created = await createCluster(context, request)
  return launch(context, startNode, {
    place,
    node: created.node,
    sayNext: () => sayHowToGrow(terminal, place, created),
  })
}

function sayHowToGrow(terminal: Terminal, place: Place, { node: { host }, link, secretFile }: Created): void {
  const { self } = terminal
  const join = `join ${shellWord(link)}`
  say(terminal, `${redundancyText(1)}\n\nrun this on each of them within an hour:`)
  terminal.stdout.write(place.isService ? `sudo quorate ${join} --service\n` : `quorate ${join}\n`)
  if (isLoopbackHost(host))
    say(terminal, 'the cluster listens on loopback, so run it here, each time with another directory and --port')
  say(
    terminal,
    [
      `\nthe link admits ${invitedNodes} machines, and gives each the whole cluster, so keep it secret; for a new one: ${self} token create`,
      `a backup can be restored only with the cluster secret; keep a copy of ${secretFile} away from these machines`,
      `to manage the cluster from your own computer: ${self} invite NAME --role admin`,
      `to check it: ${self} status`,
    ].join('\n'),
  )
}
