/** `quorate stdio`: bridges stdin and stdout to a cluster, for MCP clients that support only stdio servers. */
import { Option, type Command } from 'commander'
import { defaultUrl } from '../../cluster-address.ts'
import type { CommandContext } from '../../command.ts'
import { runBridge, type BridgeRunOptions } from '../../stdio-bridge/run-bridge.ts'

export function addStdio(program: Command, context: CommandContext): void {
  program
    .command('stdio')
    .description('connect a stdio-only MCP client to the cluster')
    .addOption(new Option('--url <url,...>', `node HTTP URLs, tried in order (or QUORATE_URL; default ${defaultUrl})`))
    .option('--path <path>', 'MCP endpoint: /mcp, /mcp/{server} or /mcp/group/{group}', '/mcp')
    .option('--servers <name,...>', 'serve only these servers')
    .option('--search', 'serve only two tools, which find and call the others')
    .action((options: BridgeRunOptions) => context.run(() => runBridge(context, options)))
}
