/**
 * The database under the log: sorted records with atomic batches, as in LevelDB (level-records.ts). Only the log store
 * interprets them. Errors pass through unchanged, except for `locked` and `RecordsDamaged`. Corrupt bytes may be
 * returned as they are, so the reader must verify them.
 */
export type Records = RecordReader & {
  /**
   * Returns null on success. If the files are corrupt, it changes nothing, and only `replace`, `open` and `close` may
   * follow. Completes or undoes an interrupted `replace`. Throws `locked` if another process holds the database.
   */
  open(): Promise<DamagedRecords | null>
  /** Batches are written one at a time, except for unsynced ones whose order does not matter. */
  batch(): RecordBatch
  /** Reclaims the space of deleted and overwritten records in the key range. */
  compact(from: Uint8Array, to: Uint8Array): Promise<void>
  /** Verifies the next piece of the underlying files concurrently with writes, and wraps around at the end. */
  verify(): Promise<FilesReport>
  /**
   * Moves the current files aside under this name, deletes older such copies, and opens with only these records. Works
   * whether open or closed, and is atomic across a crash.
   */
  replace(copyName: string, records: Iterable<Row>): Promise<void>
  /** Deletes the files that were set aside. */
  removeOldCopies(): Promise<void>
  close(): Promise<void>
}

export type RecordReader = {
  get(key: Uint8Array): Promise<Uint8Array | undefined>
  /** Iterates over [from, to) in key order. */
  iterate(from: Uint8Array, to: Uint8Array): RowIterator
}

/** Key and value. */
export type Row = readonly [Uint8Array, Uint8Array]

export type RowIterator = {
  /** The next rows, or none at the end. */
  next(): Promise<readonly Row[]>
  close(): Promise<void>
}

export type RecordBatch = {
  /** Copies its arguments. */
  put(key: Uint8Array, value: Uint8Array): void
  delete(key: Uint8Array): void
  /** Atomic across a crash. With `sync`, resolves once this and all earlier batches are durable. */
  write(options: { sync: boolean }): Promise<void>
}

/** `remains` is what is still readable. Any record may be missing or outdated. */
export type DamagedRecords = { readonly why: string; readonly remains: RecordReader }

export type FilesReport = {
  readonly bytes: number
  readonly isRoundDone: boolean
  /** With `rewrite`, the repair is to rewrite the records in the key range and then `compact` it. */
  readonly damage:
    | { readonly why: string; readonly mend: 'done' | 'restart' }
    | { readonly why: string; readonly mend: 'rewrite'; readonly from: Uint8Array; readonly to: Uint8Array }
    | null
}

/** Thrown when a read encounters corruption. */
export class RecordsDamaged extends Error {
  override readonly name = 'RecordsDamaged'
}

/** A small file that is written in place (vote-file.ts). Errors pass through unchanged. */
export type SlotFile = {
  /** The whole file, or null if it does not exist. */
  read(): Promise<Uint8Array | null>
  /** Creates the file if needed. */
  write(bytes: Uint8Array, at: number): Promise<void>
  /** Makes all earlier writes, and the file's existence, durable. */
  sync(): Promise<void>
  /** The next write reopens the file. */
  close(): Promise<void>
}
