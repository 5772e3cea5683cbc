import type { Command } from 'commander'
import type { CommandContext } from './command.ts'
import { addAlert } from './commands/alert.ts'
import { addApproval } from './commands/approval.ts'
import { addAudit } from './commands/audit.ts'
import { addCall } from './commands/call.ts'
import { addClusterViews } from './commands/cluster-views.ts'
import { addConfig } from './commands/config.ts'
import { addCredential } from './commands/credential.ts'
import { addDev } from './commands/dev.ts'
import { addGrant } from './commands/grant.ts'
import { addGroup } from './commands/group.ts'
import { addHistory } from './commands/history.ts'
import { addInit } from './commands/init.ts'
import { addKey } from './commands/key.ts'
import { addKv } from './commands/kv.ts'
import { addLogin } from './commands/login.ts'
import { addNode } from './commands/node.ts'
import { addPolicy } from './commands/policy.ts'
import { addPrompt } from './commands/prompt.ts'
import { addQuery } from './commands/query.ts'
import { addRaft } from './commands/raft.ts'
import { addResource } from './commands/resource.ts'
import { addRouting } from './commands/routing.ts'
import { addRun } from './commands/run.ts'
import { addSecret } from './commands/secret.ts'
import { addServer } from './commands/server.ts'
import { addSession } from './commands/session.ts'
import { addSnapshot } from './commands/snapshot.ts'
import { addStart, type StartNode } from './commands/start.ts'
import { addStdio } from './commands/stdio.ts'
import { addToken } from './commands/token.ts'
import { addTool } from './commands/tool.ts'
import { addUpgrade } from './commands/upgrade.ts'
import { addWorkflow } from './commands/workflow.ts'

/** Adds every command, in the order of the help text. */
export function addCommands(program: Command, context: CommandContext, startNode: StartNode): void {
  addInit(program, context)
  addStart(program, context, startNode)
  addDev(program, context)
  addStdio(program, context)
  addClusterViews(program, context)
  addServer(program, context)
  addNode(program, context)
  addSession(program, context)
  addUpgrade(program, context)
  addSecret(program, context)
  addToken(program, context)
  addLogin(program, context)
  addKey(program, context)
  addGrant(program, context)
  addCredential(program, context)
  addPolicy(program, context)
  addApproval(program, context)
  addAudit(program, context)
  addRaft(program, context)
  addTool(program, context)
  addGroup(program, context)
  addResource(program, context)
  addPrompt(program, context)
  addQuery(program, context)
  addWorkflow(program, context)
  addRun(program, context)
  addRouting(program, context)
  addCall(program, context)
  addAlert(program, context)
  addHistory(program, context)
  addKv(program, context)
  addSnapshot(program, context)
  addConfig(program, context)
}
