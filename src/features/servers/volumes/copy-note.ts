/**
 * A server's volume is a directory on its node, which the cluster stores as checkpoints. After a restart, the node must
 * know whether it can keep that directory. A small file beside it, the note, says that the directory started from a
 * given checkpoint and that its last process has left whole files. Without a valid note, as after a crash, the
 * directory is restored from the latest checkpoint.
 *
 * A note is synced, with the files, only if the last checkpoint is slow or fails. Until then, both are trusted only until
 * the machine restarts.
 */
import path from 'node:path'
import type { VolumeSettings } from '../../../model/server/volume.ts'
import type { Files } from '../../../std/os/files.ts'

export type Note = {
  readonly id: number
  readonly sequence: number
  /** The key of a layer that was proposed at this sequence, and may have been committed. */
  readonly proposed: string | null
  readonly settings: VolumeSettings
}

export type Notes = Pick<NoteFile, keyof NoteFile>

type Stored = Note & { readonly bootId: string; readonly isSynced: boolean }

export class NoteFile {
  readonly #files: Files
  readonly #file: string
  readonly #bootId: string
  /** A synced note would outlive a power cut, so the write that replaces it must be synced too. */
  #mayBeSynced = true

  constructor(files: Files, directory: string) {
    this.#files = files
    this.#bootId = files.bootId()
    this.#file = path.join(path.dirname(directory), `.${path.basename(directory)}.note`)
  }

  read(): Stored | null {
    try {
      const note = JSON.parse(String(this.#files.readFileSync(this.#file)).split('\n')[0] ?? '') as Stored | null
      return note !== null && (note.isSynced || (note.bootId !== '' && note.bootId === this.#bootId)) ? note : null
    } catch {
      return null
    }
  }

  /** Null withdraws the note. With `isSynced`, the caller has synced the directory. */
  write(note: Note | null, isSynced = false): void {
    const stored: Stored | null = note && { ...note, bootId: this.#bootId, isSynced }
    try {
      // A single write in place needs no free space. Only the first line is read back.
      this.#files.overwriteSync(this.#file, `${JSON.stringify(stored)}\n`, isSynced || this.#mayBeSynced)
      this.#mayBeSynced = isSynced
    } catch {
      this.remove()
    }
  }

  remove(): void {
    try {
      this.#files.rmSync(this.#file)
    } catch {
      // It is missing, or the disk takes no changes, and then the directory takes none either.
    }
  }
}
