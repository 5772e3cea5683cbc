import { CommandCodec } from '../../state/machine/command-codec.ts'
import type { CoreCommand, Logged } from '../../state/machine/command-codec.ts'
import { kvCommands } from '../kv/state/codec.ts'
import type { KvCommand } from '../kv/state/codec.ts'
import { memberCommands } from '../cluster/membership/state/member-codec.ts'
import type { MemberCommand } from '../cluster/membership/state/member-codec.ts'
import { tokenCommands } from '../cluster/membership/state/token-codec.ts'
import type { TokenCommand } from '../cluster/membership/state/token-codec.ts'
import { replicaCommands } from '../servers/registry/state/replica-codec.ts'
import type { ReplicaCommand } from '../servers/registry/state/replica-codec.ts'
import { sessionCommands } from '../clients/sessions/state/codec.ts'
import type { SessionCommand } from '../clients/sessions/state/codec.ts'

/** The commands of feature level 1, which keep their released binary encoding. Later features use state modules. */
export type FeatureCommand = KvCommand | MemberCommand | TokenCommand | ReplicaCommand | SessionCommand
export type Command = FeatureCommand | CoreCommand
export type Envelope = Logged<FeatureCommand>

export const commandCodec = new CommandCodec<FeatureCommand>({
  ...kvCommands,
  ...memberCommands,
  ...tokenCommands,
  ...replicaCommands,
  ...sessionCommands,
})

export const encodeCommand = commandCodec.encode.bind(commandCodec)
export const decodeCommand = commandCodec.decode.bind(commandCodec)
