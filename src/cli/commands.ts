/** The table of commands. A command's file is loaded only if it runs, or if the whole tree is needed, as for help. */
import type { Command } from 'commander'
import type { CommandContext } from './command.ts'
import type { StartNode } from './commands/start.ts'

type Add = (program: Command, context: CommandContext, startNode: StartNode) => void

/** The top-level commands that each file adds, in the order of the help text. */
export const commandFiles: readonly (readonly [names: readonly string[], load: () => Promise<Add>])[] = [
  [['init'], async () => (await import('./commands/init.ts')).addInit],
  [['start'], async () => (await import('./commands/start.ts')).addStart],
  [['dev'], async () => (await import('./commands/dev.ts')).addDev],
  [['stdio'], async () => (await import('./commands/stdio.ts')).addStdio],
  [['status'], async () => (await import('./commands/cluster-views.ts')).addClusterViews],
  [['apply', 'export'], async () => (await import('./commands/apply.ts')).addApply],
  [['server'], async () => (await import('./commands/server.ts')).addServer],
  [['node'], async () => (await import('./commands/node.ts')).addNode],
  [['session'], async () => (await import('./commands/session.ts')).addSession],
  [['upgrade'], async () => (await import('./commands/upgrade.ts')).addUpgrade],
  [['secret'], async () => (await import('./commands/secret.ts')).addSecret],
  [['token'], async () => (await import('./commands/token.ts')).addToken],
  [['invite'], async () => (await import('./commands/invite.ts')).addInvite],
  [['connect'], async () => (await import('./commands/connect.ts')).addConnect],
  [['offer'], async () => (await import('./commands/offer.ts')).addOffer],
  [['login', 'logout'], async () => (await import('./commands/login.ts')).addLogin],
  [['key', 'whoami'], async () => (await import('./commands/key.ts')).addKey],
  [['person'], async () => (await import('./commands/person.ts')).addPerson],
  [['grant'], async () => (await import('./commands/grant.ts')).addGrant],
  [['credential'], async () => (await import('./commands/credential.ts')).addCredential],
  [['policy'], async () => (await import('./commands/policy.ts')).addPolicy],
  [['approval'], async () => (await import('./commands/approval.ts')).addApproval],
  [['audit'], async () => (await import('./commands/audit.ts')).addAudit],
  [['raft'], async () => (await import('./commands/raft.ts')).addRaft],
  [['tool'], async () => (await import('./commands/tool.ts')).addTool],
  [['group'], async () => (await import('./commands/group.ts')).addGroup],
  [['resource'], async () => (await import('./commands/resource.ts')).addResource],
  [['prompt'], async () => (await import('./commands/prompt.ts')).addPrompt],
  [['query'], async () => (await import('./commands/query.ts')).addQuery],
  [['workflow'], async () => (await import('./commands/workflow.ts')).addWorkflow],
  [['run'], async () => (await import('./commands/run.ts')).addRun],
  [['routing'], async () => (await import('./commands/routing.ts')).addRouting],
  [['call'], async () => (await import('./commands/call.ts')).addCall],
  [['alert'], async () => (await import('./commands/alert.ts')).addAlert],
  [['history'], async () => (await import('./commands/history.ts')).addHistory],
  [['usage'], async () => (await import('./commands/usage.ts')).addUsage],
  [['kv'], async () => (await import('./commands/kv.ts')).addKv],
  [['snapshot'], async () => (await import('./commands/snapshot.ts')).addSnapshot],
  [['config'], async () => (await import('./commands/config.ts')).addConfig],
]

/** Loads the file that adds the top-level command `name`, if there is one. */
export function loadCommand(name: string): Promise<Add> | undefined {
  return commandFiles.find(([names]) => names.includes(name))?.[1]()
}

export async function loadAllCommands(): Promise<Add> {
  const adders = await Promise.all(commandFiles.map(([, load]) => load()))
  const { addGuidance } = await import('./help/guidance.ts')
  return (program, context, startNode) => {
    for (const add of adders) add(program, context, startNode)
    addGuidance(program, context)
  }
}
