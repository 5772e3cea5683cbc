/**
 * SQLite and DuckDB keep committed changes in a journal beside the database, whose own file may stay as a package has
 * shipped it. Such files make sense only together.
 */
const journalEndings = ['-wal', '-journal', '.wal']

export const headerBytes = 16

/** Takes the first `headerBytes` of a file. */
export const isDatabaseHeader = (header: Buffer): boolean =>
  header.toString('latin1') === 'SQLite format 3\0' || header.toString('latin1', 8, 12) === 'DUCK'

export const journalsOf = (database: string): string[] => journalEndings.map((ending) => database + ending)

/** Null if the name is not that of a journal. */
export function databaseOfJournal(file: string): string | null {
  const ending = journalEndings.find((each) => file.endsWith(each))
  return ending === undefined ? null : file.slice(0, -ending.length)
}

/** The database to which a file belongs, which may be the file itself. */
export const databaseOf = (file: string): string => databaseOfJournal(file) ?? file.replace(/-shm$/, '')
