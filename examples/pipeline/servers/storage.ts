/** The storage server: immutable files and their backups. */
import { z } from 'zod'
import { fileTool, serve, tool, workspace } from './shared.ts'

const file = { path: z.string() }

await serve('storage', [
  tool(
    'upload_file',
    'Store a copy of a file in a folder.',
    { from: z.string(), folder: z.string() },
    ({ from, folder }, id) => workspace.copyIn(`${folder}/${id}`, from),
  ),
  fileTool('download_file', 'Copy a stored file to another place.', { ...file, to: z.string() }, ({ path, to }) => {
    workspace.copyOut(path, to)
    return { path }
  }),
  tool('backup_file', 'Copy a file to the backups.', { from: z.string() }, ({ from }, id) =>
    workspace.copyIn(`backups/${id}`, from),
  ),
  tool('delete_path', 'Delete a file or folder, if it exists.', file, ({ path }) => workspace.remove(path)),
])
