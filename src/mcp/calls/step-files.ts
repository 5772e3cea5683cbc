/** The files of a workflow step's attempt, by name, for a server that this node streams them to or from. */
export type StepFiles = {
  readonly inputs: ReadonlyMap<string, InputFile>
  readonly outputs: ReadonlyMap<string, OutputFile>
}

export type InputFile = {
  readonly bytes: number
  readonly sha256: string
  /** Fails before its last part if the file is damaged. */
  read(): AsyncIterable<Uint8Array>
}

export type OutputFile = {
  /** Stores nothing if the parts fail. */
  write(parts: AsyncIterable<Uint8Array>): Promise<void>
}
