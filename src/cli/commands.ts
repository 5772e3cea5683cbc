/** The table of commands. A command's file is loaded only if it runs, or if the whole tree is needed, as for help. */
import type { Command } from 'commander'
import type { CommandContext } from './command.ts'
import type { StartNode } from './commands/start.ts'

type Add = (program: Command, context: CommandContext, startNode: StartNode) => void

type CommandFile = readonly [names: readonly string[], load: () => Promise<Add>]

/** The top-level commands that each file adds, under the headings and in the order of the help text. */
const commandGroups: Readonly<Record<string, readonly CommandFile[]>> = {
  'Common commands': [
    [['dev'], async () => (await import('./commands/dev.ts')).addDev],
    [['status'], async () => (await import('./commands/cluster-views.ts')).addClusterViews],
    [['server'], async () => (await import('./commands/server.ts')).addServer],
    [['tool'], async () => (await import('./commands/tool.ts')).addTool],
    [['workflow'], async () => (await import('./commands/workflow.ts')).addWorkflow],
    [['run'], async () => (await import('./commands/run.ts')).addRun],
    [['apply', 'export'], async () => (await import('./commands/apply.ts')).addApply],
  ],
  Clients: [
    [['connect'], async () => (await import('./commands/connect.ts')).addConnect],
    [['client'], async () => (await import('./commands/client.ts')).addClient],
    [['login', 'logout'], async () => (await import('./commands/login.ts')).addLogin],
    [['offer'], async () => (await import('./commands/offer.ts')).addOffer],
    [['stdio'], async () => (await import('./commands/stdio.ts')).addStdio],
  ],
  'What the servers offer': [
    [['group'], async () => (await import('./commands/group.ts')).addGroup],
    [['resource'], async () => (await import('./commands/resource.ts')).addResource],
    [['prompt'], async () => (await import('./commands/prompt.ts')).addPrompt],
    [['query'], async () => (await import('./commands/query.ts')).addQuery],
  ],
  'People and access': [
    [['invite'], async () => (await import('./commands/invite.ts')).addInvite],
    [['key', 'whoami'], async () => (await import('./commands/key.ts')).addKey],
    [['person'], async () => (await import('./commands/person.ts')).addPerson],
    [['grant'], async () => (await import('./commands/grant.ts')).addGrant],
    [['credential'], async () => (await import('./commands/credential.ts')).addCredential],
    [['policy'], async () => (await import('./commands/policy.ts')).addPolicy],
    [['approval'], async () => (await import('./commands/approval.ts')).addApproval],
    [['audit'], async () => (await import('./commands/audit.ts')).addAudit],
  ],
  Monitoring: [
    [['call'], async () => (await import('./commands/call.ts')).addCall],
    [['alert'], async () => (await import('./commands/alert.ts')).addAlert],
    [['history'], async () => (await import('./commands/history.ts')).addHistory],
    [['usage'], async () => (await import('./commands/usage.ts')).addUsage],
    [['session'], async () => (await import('./commands/session.ts')).addSession],
    [['routing'], async () => (await import('./commands/routing.ts')).addRouting],
  ],
  'Nodes and their data': [
    [['init'], async () => (await import('./commands/init.ts')).addInit],
    [['start'], async () => (await import('./commands/start.ts')).addStart],
    [['config'], async () => (await import('./commands/config.ts')).addConfig],
    [['node'], async () => (await import('./commands/node.ts')).addNode],
    [['token'], async () => (await import('./commands/token.ts')).addToken],
    [['upgrade'], async () => (await import('./commands/upgrade.ts')).addUpgrade],
    [['snapshot'], async () => (await import('./commands/snapshot.ts')).addSnapshot],
    [['secret'], async () => (await import('./commands/secret.ts')).addSecret],
    [['raft'], async () => (await import('./commands/raft.ts')).addRaft],
    [['kv'], async () => (await import('./commands/kv.ts')).addKv],
  ],
}

export const commandFiles: readonly CommandFile[] = Object.values(commandGroups).flat()

/** Loads the file that adds the top-level command `name`, if there is one. */
export function loadCommand(name: string): Promise<Add> | undefined {
  return commandFiles.find(([names]) => names.includes(name))?.[1]()
}

export async function loadAllCommands(): Promise<Add> {
  const groups = await Promise.all(
    Object.entries(commandGroups).map(async ([heading, files]) => ({
      heading,
      adders: await Promise.all(files.map(([, load]) => load())),
    })),
  )
  const { addGuidance } = await import('./help/guidance.ts')
  return (program, context, startNode) => {
    for (const { heading, adders } of groups) {
      program.commandsGroup(`${heading}:`)
      for (const add of adders) add(program, context, startNode)
    }
    program.commandsGroup('This program:').helpCommand(true)
    addGuidance(program, context)
  }
}
