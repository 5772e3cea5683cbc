import type { JsonText } from '../../std/json/json-text.ts'

/** A server's capabilities and complete listings, as unmodified JSON text. */
export type Offer = {
  /** The initialize result: protocolVersion, capabilities, serverInfo, instructions, and a cluster's trail. */
  readonly initialize: JsonText
  /** Arrays of tools, resources, resource templates and prompts. `[]` if the server has none. */
  readonly tools: JsonText
  readonly resources: JsonText
  readonly resourceTemplates: JsonText
  readonly prompts: JsonText
}
